package ipmi

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bougou/go-ipmi/pkg/protocol"

	"github.com/haven-ha/haven/internal/netx"
)

// quirks says how a vendorBMC departs from the standard.
type quirks struct {
	refuse17        byte // status with which Open Session refuses suite 17
	refuse17AtLogin byte // the same in RAKP 2
	keysFromOpen    bool // derives its keys from the privilege in Open Session
	onlyHighest     bool // refuses an Open Session that names a privilege
	onlyAdmin       bool
	intel           bool
	longCode        bool // an extra byte after the codes of RAKP 2 and 4
	longLength      bool // the length field of RAKP 2 is one too high
	shortCode       bool // the code of RAKP 2 lacks its last byte
	badChecksums    bool
	skipsNumbers    bool
	silentClose     bool

	delay       time.Duration // for each message
	statusDelay time.Duration // for Get Chassis Status only
	loseStatus  int           // drops so many of these requests
	replay      bool          // answers them with the session's first such answer
}

// vendorBMC is a BMC in virtual time with its own handshake, so that it can get the handshake wrong. It works on
// one message at a time, and drops a session after 60 idle seconds.
type vendorBMC struct {
	netx.Stack

	mu sync.Mutex
	quirks
	password         string
	off              bool
	busyUntil        time.Time
	sessions         map[*vendorSession]time.Time // last use of each
	logins, statuses int
}

type vendorSession struct {
	session
	openPrivilege, role byte
	name, consoleRand   []byte
	firstStatus         []byte
}

const vendorGUID, vendorRand = "a 16-byte GUID..", "a 16-byte random"

// newVendor returns a BMC and a driver with the agent's default timeouts.
func newVendor(t *testing.T, q quirks, change func(*Config)) (*vendorBMC, *Driver) {
	t.Helper()
	b := &vendorBMC{quirks: q, password: "secret", sessions: map[*vendorSession]time.Time{}}
	cfg := Config{
		Net: b, Address: "127.0.0.1", Username: "haven", Password: func() (string, error) { return "secret", nil },
		Timeout: 2 * time.Second, KeepSession: true,
	}
	if change != nil {
		change(&cfg)
	}
	d, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = d.Close()
		if n := b.counts().open; n > 0 {
			t.Errorf("%d sessions are left open", n)
		}
		time.Sleep(time.Minute) // for the answers that are still queued
	})
	return b, d
}

type vendorCounts struct{ open, logins, statuses int }

func (b *vendorBMC) counts() (c vendorCounts) {
	b.change(func() { c = vendorCounts{len(b.sessions), b.logins, b.statuses} })
	return c
}

func (b *vendorBMC) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *vendorBMC) DialContext(context.Context, string, string) (net.Conn, error) {
	type reply struct {
		at   time.Time
		data []byte
	}
	theirs, ours := net.Pipe()
	replies := make(chan reply, commandsMax)
	go func() {
		for r := range replies {
			time.Sleep(time.Until(r.at))
			_, _ = ours.Write(r.data)
		}
	}()
	go func() {
		defer close(replies)
		s, buf := &vendorSession{}, make([]byte, packetMax)
		for n, err := ours.Read(buf); err == nil; n, err = ours.Read(buf) {
			b.change(func() {
				if b.busyUntil.Before(time.Now()) {
					b.busyUntil = time.Now()
				}
				if data := b.answer(s, slices.Clone(buf[:n])); data != nil {
					b.busyUntil = b.busyUntil.Add(b.delay)
					replies <- reply{b.busyUntil, data}
				}
			})
		}
	}()
	return theirs, nil
}

func (s *vendorSession) mac(key []byte, parts ...[]byte) []byte {
	h := hmac.New(sha1.New, key)
	if s.suite.id == 17 {
		h = hmac.New(sha256.New, key)
	}
	h.Write(slices.Concat(parts...))
	return h.Sum(nil)
}

// answer returns the answer to a datagram, or nil. The session's bmcID is the driver's ID, and the reverse.
func (b *vendorBMC) answer(s *vendorSession, p []byte) []byte {
	_, _, kind, _, q, _ := protocol.ParseRMCPPlusHeader(p)
	if kind == 0 {
		return b.command(s, p)
	}
	if kind == 0x10 {
		s.bmcID, s.consoleID, s.openPrivilege = binary.LittleEndian.Uint32(q[4:]), 7, q[1]
		s.suite, _ = knownSuite(map[byte]int{1: 3, 3: 17}[q[12]])
	}
	console, own := binary.LittleEndian.AppendUint32(nil, s.bmcID), []byte{7, 0, 0, 0}
	reply := func(status byte, rest ...[]byte) []byte {
		return protocol.BuildRMCPPlusPacket(kind+1, 0, 0, 0, slices.Concat([]byte{q[0], status, 0, 0}, console, slices.Concat(rest...)))
	}
	var extra []byte
	if b.longCode {
		extra = []byte{0x55}
	}
	password := []byte(b.password)
	switch {
	case kind == 0x10 && s.suite.id == 17 && b.refuse17 != 0:
		return reply(b.refuse17)
	case kind == 0x10 && b.onlyHighest && s.openPrivilege != 0:
		return reply(0x0a)
	case kind == 0x10:
		return reply(0, own, q[8:32])
	case kind == 0x12:
		b.logins++
		s.consoleRand, s.role, s.name = q[8:24], q[24], q[27:] // The name begins with its length.
		known := "\x05haven"
		if b.intel {
			known = "\x10haven" + string(make([]byte, 11))
		}
		switch {
		case string(s.name) != known: // As OpenBMC does: no tag and no session ID.
			return protocol.BuildRMCPPlusPacket(kind+1, 0, 0, 0, append([]byte{0, 0x0d}, make([]byte, 38)...))
		case s.suite.id == 17 && b.refuse17AtLogin != 0:
			return reply(b.refuse17AtLogin)
		case b.onlyAdmin && s.role&0x0f != 4:
			return reply(0x0a)
		case b.keysFromOpen:
			s.role = s.role&0xf0 | s.openPrivilege
		}
		code := s.mac(password, console, own, s.consoleRand, []byte(vendorRand+vendorGUID), []byte{s.role}, s.name)
		if b.shortCode {
			code = code[:len(code)-1]
		}
		out := reply(0, []byte(vendorRand+vendorGUID), code, extra)
		if b.longLength {
			out[14]++
		}
		return out
	case q[1] != 0: // The driver aborts the login.
		return nil
	}
	role := s.role
	if b.intel {
		role &= 0x0f
	}
	if !hmac.Equal(q[8:], s.mac(password, []byte(vendorRand), console, []byte{role}, []byte("\x05haven"))) {
		return reply(0x0f)
	}
	sik := s.mac(password, s.consoleRand, []byte(vendorRand), []byte{s.role}, s.name)
	s.k1, s.k2 = s.mac(sik, slices.Repeat([]byte{1}, 20)), s.mac(sik, slices.Repeat([]byte{2}, 20))
	b.sessions[s] = time.Now()
	check := s.mac(sik, s.consoleRand, own, []byte(vendorGUID))
	return reply(0, check[:len(check)/8*2+8], extra) // 12 bytes of SHA-1, 16 of SHA-256
}

func (b *vendorBMC) command(s *vendorSession, p []byte) []byte {
	q, ok := s.unseal(p)
	if used, open := b.sessions[s]; !ok || !open || time.Since(used) > time.Minute {
		return nil
	}
	b.sessions[s] = time.Now()
	netFn, command, data := q[1]>>2, q[5], []byte{0, 0, 0}
	status := netFn == 0 && command == 0x01
	switch {
	case status && b.loseStatus > 0:
		b.loseStatus--
		return nil
	case status && b.replay && s.firstStatus != nil:
		return s.firstStatus
	case status:
		b.statuses++
		b.busyUntil = b.busyUntil.Add(b.statusDelay)
		if !b.off {
			data[0] = 1
		}
	case netFn == 0 && command == 0x02:
		b.off = q[6] == 0
	case command == 0x3b:
		data = q[6:7]
	case command == 0x3c:
		delete(b.sessions, s)
		if b.silentClose {
			return nil
		}
	}
	msg := protocol.BuildIPMIResponse(netFn, command, q[4]>>2, 0, data)
	if b.badChecksums {
		msg[2]++
		msg[len(msg)-1]++
	}
	if s.sequence++; b.skipsNumbers {
		s.sequence++
	}
	out, _ := s.seal(msg)
	if status && s.firstStatus == nil {
		s.firstStatus = out
	}
	return out
}
