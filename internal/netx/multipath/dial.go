package multipath

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/netx"
)

// DialContext connects to a host's first address by the best path that works; see Dial.
func (s *Stack) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil || network != "tcp" {
		return s.cfg.Net.DialContext(ctx, network, addr)
	}
	s.mu.Lock()
	p := s.peer(to.Addr())
	d := dialer{net: s.cfg.Net, addresses: p.ordered(time.Now()), neverAnswered: p.neverAnswered(), port: to.Port(), delay: stallAfter * s.cfg.Interval}
	s.dropUnused(p)
	s.mu.Unlock()
	won := d.dial(ctx)
	if won.err != nil {
		return nil, won.err
	}
	if won.to != d.addresses[0] {
		s.startCheck(to.Addr())
	}
	if netx.IsBulk(ctx) {
		return won.conn, nil
	}
	return s.track(to.Addr(), won), nil
}

// Dial connects to a port at one of a host's addresses. It tries them in order, each as soon as
// the one before has failed or has taken longer than delay. If all fail, it returns the error that
// says most about the host, so a timeout means that no path answered.
func Dial(ctx context.Context, stack netx.Stack, addresses []netip.Addr, port uint16, delay time.Duration) (net.Conn, error) {
	won := dialer{net: stack, addresses: addresses, port: port, delay: delay}.dial(ctx)
	return won.conn, won.err
}

type dialer struct {
	net                      netx.Stack
	addresses, neverAnswered []netip.Addr
	port                     uint16
	delay                    time.Duration
}

type attempt struct {
	to   netip.Addr
	conn net.Conn
	err  error
}

func (d dialer) try(ctx context.Context, to netip.Addr) attempt {
	conn, err := d.net.DialContext(ctx, "tcp", netip.AddrPortFrom(to, d.port).String())
	return attempt{to, conn, err}
}

func (d dialer) dial(ctx context.Context) (best attempt) {
	if len(d.addresses) == 1 {
		return d.try(ctx, d.addresses[0])
	}
	if end, ok := ctx.Deadline(); ok { // Every address gets at least half of the time.
		d.delay = min(d.delay, time.Until(end)/time.Duration(2*len(d.addresses)))
	}
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan attempt, len(d.addresses))
	var tries sync.WaitGroup
	defer func() {
		cancel()
		tries.Wait()
		for len(results) > 0 {
			if late := <-results; late.err == nil {
				_ = late.conn.Close()
			}
		}
	}()
	timer := time.NewTimer(d.delay)
	defer timer.Stop()
	for started, failed := 0, 0; failed < len(d.addresses); {
		if started < len(d.addresses) {
			to := d.addresses[started]
			started++
			tries.Go(func() { results <- d.try(ctx, to) })
			timer.Reset(d.delay)
		}
		select {
		case a := <-results:
			if a.err == nil {
				return a
			}
			if failed++; d.failureRank(a) > d.failureRank(best) {
				best = a
			}
			timer.Reset(d.delay)
		case <-timer.C:
			if started == len(d.addresses) && d.failureRank(best) == refused {
				return best // The host is up, and there is no need to wait for its dead paths.
			}
		}
	}
	return best
}

// What a failed attempt says about a host, from least to most. A local failure outranks silence,
// because it leaves a path untested (P5).
const (
	nothing = iota
	noRoute
	silence
	localFailure
	refused
)

func (d dialer) failureRank(a attempt) int {
	is := func(errs ...error) bool {
		return slices.ContainsFunc(errs, func(err error) bool { return errors.Is(a.err, err) })
	}
	switch {
	case a.err == nil:
		return nothing
	case is(syscall.ECONNREFUSED, syscall.ECONNRESET):
		if slices.Contains(d.neverAnswered, a.to) {
			return nothing
		}
		return refused
	case is(syscall.ENETUNREACH, syscall.ENETDOWN, syscall.EADDRNOTAVAIL, syscall.EAFNOSUPPORT):
		return noRoute
	case is(context.DeadlineExceeded, os.ErrDeadlineExceeded, syscall.ETIMEDOUT, syscall.EHOSTUNREACH, syscall.EHOSTDOWN):
		return silence
	}
	return localFailure
}
