package nfs4

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
)

func verify(ctx context.Context, c Caller, owners ...string) ([]string, error) {
	return c.Verify(ctx, testClient().Server, testClient().Minor, owners...)
}

func TestVerifyLeavesNothingOnLinux(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := nfs4fake.New()
		server.Mount(owner, 1)
		known, err := verify(t.Context(), piped(0, server.Serve), "another", owner)
		if err != nil || !slices.Equal(known, []string{owner}) || !server.Holds(owner, 1) || server.Clients() != 1 {
			t.Errorf("known: %q, %v; the server has %d clients", known, err, server.Clients())
		}
	})
}

func TestVerifySparesLiveClientOnFreeBSD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := nfs4fake.NewFreeBSD()
		server.Mount(owner, 1)
		caller := piped(0, server.Serve)
		if _, err := verify(t.Context(), caller, owner); !errors.Is(err, ErrUnsafeServer) || !server.Holds(owner, 1) {
			t.Errorf("%v; the client has its state: %t", err, server.Holds(owner, 1))
		}
		if err := askWithoutTrial(t.Context(), caller); err == nil || server.Holds(owner, 1) {
			t.Errorf("the fake does not drop a client that it is asked about: %v", err)
		}
	})
}

func askWithoutTrial(ctx context.Context, c Caller) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := c.connect(ctx, testClient())
	if err != nil {
		return err
	}
	defer conn.close()
	return conn.verify(ctx)
}

// The calls of Verify, in order.
const (
	askAbsent = iota
	announceFirst
	confirmFirst
	askThrowaway
	useAfterQuestion
	announceSuccessor
	confirmSuccessor
	useAfterRelease
	endSession
	endClient
	askLive
)

func sequenceReply(flags uint32) []byte { return reply(opSequence, 0, 1, 2, 3, 4, 1, 0, 0, 0, flags) }

// correctReplies are those of a server that follows RFC 8881 and knows the live client.
func correctReplies() [][]byte {
	return [][]byte{
		askAbsent:         reply(opExchangeID, statusNoEnt),
		announceFirst:     reply(opExchangeID, 0, 0, 1, 1),
		confirmFirst:      reply(opCreateSession, 0, 1, 2, 3, 4),
		askThrowaway:      reply(opExchangeID, statusNotSame),
		useAfterQuestion:  sequenceReply(1), // no callback channel
		announceSuccessor: reply(opExchangeID, 0, 0, 2, 1),
		confirmSuccessor:  reply(opCreateSession, 0, 5, 6, 7, 8),
		useAfterRelease:   reply(opSequence, statusBadSession),
		endSession:        reply(opDestroySession, 0),
		endClient:         reply(opDestroyClientID, 0),
		askLive:           reply(opExchangeID, statusNotSame),
	}
}

type recordingConn struct {
	net.Conn
	sent *bytes.Buffer
}

func (c recordingConn) Write(call []byte) (int, error) {
	c.sent.Write(call)
	return c.Conn.Write(call)
}

func TestOnlyServerThatPassesGetsLiveName(t *testing.T) {
	for name, tt := range map[string]struct {
		call   int
		reply  []byte // nil closes the connection
		unsafe bool
	}{
		"knows every client":             {askAbsent, reply(opExchangeID, statusNotSame), true},
		"ignores the update flag":        {askAbsent, reply(opExchangeID, 0, 0, 1, 1), true},
		"rejects the update flag":        {askAbsent, reply(opExchangeID, 22), true},
		"forgets the new client":         {askThrowaway, reply(opExchangeID, statusNoEnt), true},
		"accepts a wrong verifier":       {askThrowaway, reply(opExchangeID, 0, 0, 2, 1), true},
		"refuses, but ends the session":  {useAfterQuestion, reply(opSequence, statusBadSession), true},
		"refuses, but revokes the state": {useAfterQuestion, sequenceReply(0x08), true},
		"truncates a reply":              {useAfterQuestion, reply(opSequence, 0), true},
		"refuses the release":            {announceSuccessor, reply(opExchangeID, statusClientIDInUse), true},
		"ignores the release":            {useAfterRelease, sequenceReply(0), true},
		"is starting":                    {askAbsent, record(0, 1, 0, 0, 0, 1), false},
		"is in its grace period":         {confirmFirst, reply(opCreateSession, statusGrace), false},
		"is busy":                        {confirmSuccessor, reply(opCreateSession, statusDelay), false},
		"restarts":                       {useAfterQuestion, nil, false},
		"accepts only the live name":     {askLive, reply(opExchangeID, 0, 0, 2, 1), true},
		"crashes on the live name":       {askLive, nil, true},
		"has other credentials for it":   {askLive, reply(opExchangeID, statusPerm), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			replies := correctReplies()
			if replies[tt.call] = tt.reply; tt.reply == nil {
				replies = replies[:tt.call]
			}
			var sent bytes.Buffer
			caller := Caller{Dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
				return recordingConn{scriptedConn{replies: bytes.NewBuffer(slices.Concat(replies...))}, &sent}, nil
			}}
			_, err := verify(t.Context(), caller, owner)
			named := bytes.Contains(sent.Bytes(), []byte(owner))
			if err == nil || errors.Is(err, ErrUnsafeServer) != tt.unsafe || named != (tt.call == askLive) {
				t.Errorf("a server that %s: %v; it got the live name: %t", name, err, named)
			}
		})
	}
}
