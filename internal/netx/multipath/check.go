package multipath

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Timeouts, in multiples of Config.Interval.
const (
	// stallAfter is the wait for an answer on a connection before its host's paths are checked, and for a
	// dial before the next address is tried.
	stallAfter = 2
	// lostAfter is how much longer than another a path must be silent to have failed. Counting from
	// the other's answer keeps a stalled host from looking like a dead path.
	lostAfter = 4
	// silentAfter ends a check that has no answer at all.
	silentAfter = 8
)

// lossyAfter is the number of late answers, each within HoldDown of the last, after which a path is avoided.
const lossyAfter = 3

// A probe is probeMagic, the target's nameSum, a nonce and the index of the address. The answer is its
// last two fields. Neither is authenticated: they select a path, and are no evidence about a host.
const (
	probeMagic = "haven-path/1"
	answerSize = len(nonce{}) + 1
	probeSize  = len(probeMagic) + len(nameSum{}) + answerSize
)

type (
	nameSum [8]byte
	nonce   [8]byte
)

func sumOf(name string) nameSum {
	sum := sha256.Sum256([]byte(name))
	return nameSum(sum[:])
}

// check is one test of all paths to a host.
type check struct {
	Host
	nonce    nonce
	silent   []netip.Addr  // guarded by Stack.mu until done
	late     []netip.Addr  // still silent in the round after the first answer
	complete chan struct{} // closed when every path has answered
	done     chan struct{}
}

// Check probes all paths to the host with a first address, and returns those that do not answer. If none
// does, or the host has only one, nothing is known about its paths and ok is false.
func (s *Stack) Check(ctx context.Context, first netip.Addr) (failed []netip.Addr, ok bool) {
	c := s.startCheck(first)
	if c == nil {
		return nil, false
	}
	select {
	case <-c.done:
		if len(c.silent) < len(c.Addresses) {
			return slices.Clone(c.silent), true
		}
	case <-ctx.Done():
	}
	return nil, false
}

// startCheck returns the check of a host that is in progress, or starts one. It returns nil if the
// host has only one address, or the stack is closed.
func (s *Stack) startCheck(first netip.Addr) *check {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || len(s.hosts[first].Addresses) < 2 {
		return nil
	}
	p := s.peer(first)
	if p.check == nil {
		c := &check{Host: p.Host, silent: slices.Clone(p.Addresses), complete: make(chan struct{}), done: make(chan struct{})}
		_, _ = rand.Read(c.nonce[:]) // It never fails.
		p.check, s.checks[c.nonce] = c, c
		s.running.Go(func() {
			s.probe(c)
			s.finish(p, c)
		})
	}
	return p.check
}

// probe sends probes on the silent paths until the check has a result. It counts rounds, not time, in
// case this process stalls.
func (s *Stack) probe(c *check) {
	timer := time.NewTimer(s.cfg.Interval)
	defer timer.Stop()
	sum := sumOf(c.Name)
	for round, behind := 0, 0; ; round++ {
		s.mu.Lock()
		silent := slices.Clone(c.silent)
		s.mu.Unlock()
		if len(silent) < len(c.Addresses) {
			if behind++; behind == 1 {
				c.late = silent
			}
		}
		if behind == lostAfter {
			return
		}
		if behind == 0 && round == silentAfter {
			s.mu.Lock()
			c.silent = c.Addresses // An answer that arrives just now must not fail the other paths.
			delete(s.checks, c.nonce)
			s.mu.Unlock()
			return
		}
		for _, addr := range silent {
			i := slices.Index(c.Addresses, addr)
			probe := slices.Concat([]byte(probeMagic), sum[:], c.nonce[:], []byte{byte(i)})
			_ = s.send(i, probe, netip.AddrPortFrom(addr, s.cfg.ProbePort)) // A path that cannot send stays silent.
		}
		timer.Reset(s.cfg.Interval)
		select {
		case <-timer.C:
		case <-c.complete:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// finish records a check's result, and closes the connections on failed paths.
func (s *Stack) finish(p *peer, c *check) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer close(c.done)
	delete(s.checks, c.nonce)
	p.check = nil
	if s.ctx.Err() != nil || !slices.Equal(p.Addresses, c.Addresses) {
		c.silent = c.Addresses
	}
	if len(c.silent) == len(c.Addresses) {
		for _, open := range p.conns { // The host may come back on another path only.
			open.recheck()
		}
		return
	}
	now := time.Now()
	clean := slices.ContainsFunc(c.Addresses, func(addr netip.Addr) bool {
		return !slices.Contains(c.late, addr) && now.Sub(p.paths[addr].lateAt) >= HoldDown
	})
	for _, addr := range c.Addresses {
		state, silent := p.paths[addr], slices.Contains(c.silent, addr)
		if lossy := slices.Contains(c.late, addr) && state.countLate(now) >= lossyAfter; silent || (lossy && clean) {
			state.failedAt = now
			p.closeConnsTo(addr)
		}
		state.answered = state.answered || !silent
		p.paths[addr] = state
	}
}

// answer answers a probe for this host, and reports whether the datagram was a probe at all.
func (s *Stack) answer(socket net.PacketConn, data []byte, from net.Addr) bool {
	if len(data) != probeSize || string(data[:len(probeMagic)]) != probeMagic {
		return false
	}
	if nameSum(data[len(probeMagic):]) == s.self {
		_, _ = socket.WriteTo(data[probeSize-answerSize:], from) // The sender tries again.
	}
	return true
}

func (s *Stack) readAnswers(socket net.PacketConn) {
	data := make([]byte, answerSize+1)
	for {
		switch n, _, err := socket.ReadFrom(data); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			if !sleep.For(s.ctx, s.cfg.Interval) {
				return
			}
		case n == answerSize:
			s.takeAnswer(nonce(data), int(data[n-1]))
		}
	}
}

func (s *Stack) takeAnswer(n nonce, index int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.checks[n]
	if c == nil || index >= len(c.Addresses) {
		return
	}
	if i := slices.Index(c.silent, c.Addresses[index]); i >= 0 {
		if c.silent = slices.Delete(c.silent, i, i+1); len(c.silent) == 0 {
			close(c.complete)
		}
	}
}
