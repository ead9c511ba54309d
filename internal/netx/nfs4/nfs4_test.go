package nfs4

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/netx/oncrpc"
	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
)

const owner = "Linux NFSv4.2 kvm-01"

func testClient() Client {
	return Client{Server: netip.MustParseAddrPort("192.0.2.5:2049"), Minor: 2, Owner: owner}
}

// piped returns a caller whose connections take delay to open, and end at serve.
func piped(delay time.Duration, serve func(net.Conn)) Caller {
	return Caller{Dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
		time.Sleep(delay)
		near, far := net.Pipe()
		go serve(far)
		return near, nil
	}}
}

// prepared returns a server that has boot 1 of the client, and a ticket for its release.
func prepared(t *testing.T) (*nfs4fake.Server, Ticket) {
	t.Helper()
	server := nfs4fake.New()
	server.Mount(owner, 1)
	ticket, err := piped(0, server.Serve).Prepare(t.Context(), testClient())
	if err != nil || !server.Holds(owner, 1) {
		t.Fatalf("Prepare: %v; the client has its state: %t", err, server.Holds(owner, 1))
	}
	return server, ticket
}

func TestRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, ticket := prepared(t)
		server.Mount("survivor", 7)
		var dropped []string
		server.OnDrop = func(owner string, _ uint64) { dropped = append(dropped, owner) }
		caller := piped(0, server.Serve)
		var decoded Ticket
		text, err := json.Marshal(ticket)
		if err := errors.Join(err, json.Unmarshal(text, &decoded), askWithoutTrial(t.Context(), caller)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(TicketLifetime - time.Millisecond)
		if err := caller.Confirm(t.Context(), testClient(), decoded); err != nil {
			t.Fatal(err)
		}
		if server.Holds(owner, 1) || !server.Holds("survivor", 7) || !slices.Equal(dropped, []string{owner}) {
			t.Errorf("dropped %q", dropped)
		}
		if _, err := caller.Prepare(t.Context(), testClient()); !errors.Is(err, ErrUnknownClient) {
			t.Errorf("a second release: %v", err)
		}
	})
}

func TestLateConfirmSparesTheNextBoot(t *testing.T) {
	for name, tt := range map[string]struct {
		meanwhile func(*nfs4fake.Server, *Ticket)
		dialTakes time.Duration
		want      error
	}{
		"the ticket expires":       {func(*nfs4fake.Server, *Ticket) { time.Sleep(TicketLifetime) }, 0, ErrStale},
		"it expires during a dial": {func(*nfs4fake.Server, *Ticket) { time.Sleep(TicketLifetime - time.Second) }, time.Second, errTimeout},
		"the clock is set back":    {func(_ *nfs4fake.Server, k *Ticket) { k.Issued = k.Issued.Add(time.Hour) }, 0, ErrStale},
		"the ticket has no time":   {func(_ *nfs4fake.Server, k *Ticket) { k.Issued = time.Time{} }, 0, ErrStale},
		"the server restarts":      {func(s *nfs4fake.Server, _ *Ticket) { s.Restart() }, 0, ErrStale},
		"the lease ends":           {func(s *nfs4fake.Server, _ *Ticket) { s.Expire(owner) }, 0, ErrStale},
	} {
		synctest.Test(t, func(t *testing.T) {
			server, ticket := prepared(t)
			tt.meanwhile(server, &ticket)
			server.Mount(owner, 2)
			err := piped(tt.dialTakes, server.Serve).Confirm(t.Context(), testClient(), ticket)
			synctest.Wait()
			if !errors.Is(err, tt.want) || !server.Holds(owner, 2) {
				t.Errorf("%s: %v; the new boot has its state: %t", name, err, server.Holds(owner, 2))
			}
		})
	}
}

func TestSilentServer(t *testing.T) {
	for _, serve := range []func(net.Conn){func(net.Conn) {}, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }} {
		synctest.Test(t, func(t *testing.T) {
			for _, err := range callAll(t.Context(), piped(0, serve)) {
				if !errors.Is(err, errTimeout) {
					t.Errorf("got %v, want a timeout", err)
				}
			}
		})
	}
}

// callAll returns the errors of Verify, Prepare, Confirm and Ping.
func callAll(ctx context.Context, c Caller) []error {
	_, err := c.Prepare(ctx, testClient())
	_, verifyErr := verify(ctx, c, owner)
	return []error{verifyErr, err, c.Confirm(ctx, testClient(), Ticket{Issued: time.Now()}), c.Ping(ctx, testClient().Server)}
}

func TestErrorsOmitTheSourcePort(t *testing.T) {
	caller := Caller{Dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Source: &net.TCPAddr{Port: 1023}, Err: syscall.ECONNREFUSED}
	}}
	for _, err := range callAll(t.Context(), caller) {
		if got, want := fmt.Sprint(err), "the server cannot be reached: connection refused"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A reset shows that the kernel has discarded the connection with anything that it had not delivered.
func TestClosingResetsTheConnection(t *testing.T) {
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, err := Caller{}.connect(t.Context(), Client{Server: netip.MustParseAddrPort(listener.Addr().String()), Minor: 1, Owner: owner})
	if err != nil {
		t.Fatal(err)
	}
	far, err := listener.Accept()
	near.close()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	if _, err := io.ReadAll(far); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the server read %v, want a reset", err)
	}
}

// scriptedConn returns fixed bytes. It puts each call's ID where the next reply has it.
type scriptedConn struct {
	net.Conn
	replies *bytes.Buffer
}

func (c scriptedConn) Read(b []byte) (int, error) { return c.replies.Read(b) }
func (c scriptedConn) Close() error               { return nil }

func (c scriptedConn) Write(call []byte) (int, error) {
	if next := c.replies.Bytes(); len(next) >= 8 {
		copy(next[4:8], call[4:8])
	}
	return len(call), nil
}

func scripted(replies []byte) Caller {
	return Caller{Dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
		return scriptedConn{replies: bytes.NewBuffer(bytes.Clone(replies))}, nil
	}}
}

func record(words ...uint32) []byte {
	return append(oncrpc.Words(1<<31|uint32(4*len(words))), oncrpc.Words(words...)...)
}

func reply(op uint32, s status, result ...uint32) []byte {
	return record(append([]uint32{0, 1, 0, 0, 0, 0, uint32(s), 0, 1, op, uint32(s)}, result...)...)
}

// testReplies maps a part of verify's error to the reply that causes it.
func testReplies() map[string][]byte {
	return map[string][]byte{
		"<nil>":                 append(oncrpc.Words(8, 0, 1), record(0, 0, 0, 0, 10027, 0, 1, opExchangeID, 10027)...), // two fragments
		"does not know":         reply(opExchangeID, statusNoEnt),
		"other credentials":     reply(opExchangeID, statusPerm),
		"is busy":               reply(opExchangeID, statusDelay),
		"NFS error 10006":       reply(opExchangeID, 10006),
		"requires it to refuse": reply(opExchangeID, 0, 0, 1, 1),
		"truncated":             reply(opExchangeID, 0),
		"no result":             reply(opCreateSession, statusNoEnt),
		"this NFS version":      record(0, 1, 0, 0, 0, 0, uint32(statusMinorMismatch), 0, 0),
		"rejected":              record(0, 1, 1, 1, 5),
		"RPC status 2":          record(0, 1, 0, 0, 0, 2),
		"not a reply":           record(0, 0),
		"is truncated":          record(0, 1, 0, 0, 1<<32-1),
		"closed the connection": reply(opExchangeID, statusNotSame)[:20],
		"too long":              []byte("HTTP/1.1 400 Bad Request"),
		"is too long":           append(oncrpc.Words(4, 0), make([]byte, 1000)...), // empty fragments
	}
}

func TestReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, data := range testReplies() {
			if err := askWithoutTrial(t.Context(), scripted(data)); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}

// FuzzReplies checks that no reply crashes a call or gets into an error's text, and that
// none passes for the answer to two different operations.
func FuzzReplies(f *testing.F) {
	for _, data := range testReplies() {
		f.Add(data)
	}
	f.Add(append(reply(opExchangeID, statusNotSame), reply(opExchangeID, 0, 0, 1, 1)...))
	f.Add(slices.Concat(reply(opCreateSession, 0, 1, 2, 3, 4), reply(opDestroySession, 0), reply(opDestroyClientID, 0)))
	f.Add(slices.Concat(correctReplies()...))
	f.Fuzz(func(t *testing.T, data []byte) {
		errs := callAll(t.Context(), scripted(data))
		if verifyErr, confirmErr := errs[0], errs[2]; verifyErr == nil && confirmErr == nil {
			t.Error("both Verify and Confirm accepted the reply")
		}
		for _, err := range errs {
			if text := strings.TrimPrefix(fmt.Sprint(err), ErrUnsafeServer.Error()); len(text) > 100 || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
				t.Errorf("error %q", text)
			}
		}
	})
}
