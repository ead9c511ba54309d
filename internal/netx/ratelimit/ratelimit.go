// Package ratelimit limits the rate of requests from each client address.
package ratelimit

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// ByAddress keeps a token bucket for each IPv4 address and each IPv6 /64, within which a machine can
// choose its address freely. It is safe for concurrent use.
type ByAddress struct {
	every        time.Duration
	burst        int
	maxAddresses int

	mu  sync.Mutex
	all map[netip.Prefix]*rate.Limiter
}

// New returns a limiter whose buckets hold burst tokens, and gain one token per interval every. It
// tracks up to maxAddresses addresses, and drops full buckets to make room. If none is full, Take
// refuses new addresses, although HasToken still returns true for them.
func New(every time.Duration, burst, maxAddresses int) *ByAddress {
	return &ByAddress{every: every, burst: burst, maxAddresses: maxAddresses, all: map[netip.Prefix]*rate.Limiter{}}
}

// Take removes n tokens from an address's bucket. It returns false if the bucket has less than one. A
// bucket with fewer than n goes into debt. All strings that are not IP addresses share one bucket.
func (l *ByAddress) Take(ip string, n int, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	prefix := network(ip)
	bucket := l.all[prefix]
	if bucket == nil {
		if len(l.all) >= l.maxAddresses {
			l.dropFullBuckets(now)
		}
		if len(l.all) >= l.maxAddresses {
			return false
		}
		bucket = rate.NewLimiter(rate.Every(l.every), l.burst)
		l.all[prefix] = bucket
	}
	if bucket.TokensAt(now) < 1 {
		return false
	}
	bucket.ReserveN(now, n)
	return true
}

// HasToken reports whether an address has a token, without taking it.
func (l *ByAddress) HasToken(ip string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	bucket := l.all[network(ip)]
	return bucket == nil || bucket.TokensAt(now) >= 1
}

// dropFullBuckets drops the full buckets, which are the same as new ones.
func (l *ByAddress) dropFullBuckets(now time.Time) {
	for prefix, bucket := range l.all {
		if bucket.TokensAt(now) >= float64(l.burst) {
			delete(l.all, prefix)
		}
	}
}

func network(ip string) netip.Prefix {
	addr, _ := netip.ParseAddr(ip)
	addr = addr.Unmap().WithZone("")
	p, _ := addr.Prefix(min(64, addr.BitLen()))
	return p
}
