// Package ratelimit bounds how often one address may do something.
package ratelimit

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// ByAddress counts by address, and of IPv6 by its first 64 bits: a machine chooses the
// others itself. Its methods may be called at the same time.
type ByAddress struct {
	every time.Duration
	burst int
	most  int

	mu  sync.Mutex
	all map[netip.Prefix]*rate.Limiter
}

// New allows burst times at once, after a pause, and one more each time that every has
// passed. It remembers most addresses. Those that have all their times left are forgotten
// first; when none has, Take refuses new ones, of which Left knows nothing bad.
func New(every time.Duration, burst, most int) *ByAddress {
	return &ByAddress{every: every, burst: burst, most: most, all: map[netip.Prefix]*rate.Limiter{}}
}

// Take takes n times of what an address has left. One that has less than one left is
// refused; one that has less than n owes the rest. All that is no IP address is one.
func (l *ByAddress) Take(ip string, n int, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	who := network(ip)
	one := l.all[who]
	if one == nil {
		if len(l.all) >= l.most {
			l.forget(now)
		}
		if len(l.all) >= l.most {
			return false
		}
		one = rate.NewLimiter(rate.Every(l.every), l.burst)
		l.all[who] = one
	}
	if one.TokensAt(now) < 1 {
		return false
	}
	one.ReserveN(now, n)
	return true
}

// Left says whether an address has a time left, and takes none.
func (l *ByAddress) Left(ip string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	one := l.all[network(ip)]
	return one == nil || one.TokensAt(now) >= 1
}

// forget drops the addresses that have all their times left: a new count is the same.
func (l *ByAddress) forget(now time.Time) {
	for who, one := range l.all {
		if one.TokensAt(now) >= float64(l.burst) {
			delete(l.all, who)
		}
	}
}

func network(ip string) netip.Prefix {
	addr, _ := netip.ParseAddr(ip)
	addr = addr.Unmap().WithZone("")
	p, _ := addr.Prefix(min(64, addr.BitLen()))
	return p
}
