package multipath

import (
	"net/netip"
	"slices"
	"time"
)

// HoldDown is how long after its last failure a path is used only as a last resort.
const HoldDown = 30 * time.Second

// peer is the state of the paths to one host. Stack.mu guards it.
type peer struct {
	Host
	paths map[netip.Addr]path
	conns []*conn
	check *check // the one under way
}

// path is what the checks have shown of one address.
type path struct {
	failedAt time.Time
	answered bool // ever
	lateAt   time.Time
	late     int
}

// countLate records a late answer, and returns how many there have been lately.
func (p *path) countLate(now time.Time) int {
	if now.Sub(p.lateAt) >= HoldDown {
		p.late = 0
	}
	p.lateAt, p.late = now, p.late+1
	return p.late
}

// peer returns the state of the host with a first address. The caller holds s.mu.
func (s *Stack) peer(first netip.Addr) *peer {
	p := s.peers[first]
	if p == nil {
		p = &peer{Host: s.host(first), paths: map[netip.Addr]path{}}
		s.peers[first] = p
	}
	return p
}

// dropUnused forgets a host with one address and no connection. The caller holds s.mu.
func (s *Stack) dropUnused(p *peer) {
	if len(p.Addresses) == 1 && len(p.conns) == 0 && s.peers[p.Addresses[0]] == p {
		delete(s.peers, p.Addresses[0])
	}
}

func (p *peer) setHost(h Host) {
	for _, addr := range p.Addresses {
		if !slices.Contains(h.Addresses, addr) {
			delete(p.paths, addr)
			p.closeConnsTo(addr)
		}
	}
	p.Host = h
	for _, c := range p.conns {
		c.hasOtherPath.Store(len(h.Addresses) > 1)
	}
}

// closeConnsTo closes the connections to one address.
func (p *peer) closeConnsTo(addr netip.Addr) {
	for _, c := range p.conns {
		if c.to == addr && !c.lost.Swap(true) {
			_ = c.Conn.Close() // Its user gets ErrPathLost.
		}
	}
}

// ordered returns the addresses to try. Those that failed recently come last, the latest at the end.
func (p *peer) ordered(now time.Time) []netip.Addr {
	failed := func(addr netip.Addr) time.Time {
		if at := p.paths[addr].failedAt; now.Sub(at) < HoldDown {
			return at
		}
		return time.Time{}
	}
	return slices.SortedStableFunc(slices.Values(p.Addresses), func(a, b netip.Addr) int { return failed(a).Compare(failed(b)) })
}

// neverAnswered returns the spare addresses that have failed every check. A refusal from one probably comes
// from a firewall or another machine, and would make a dead host look alive.
func (p *peer) neverAnswered() (all []netip.Addr) {
	for _, addr := range p.Addresses[1:] {
		if state := p.paths[addr]; !state.answered && !state.failedAt.IsZero() {
			all = append(all, addr)
		}
	}
	return all
}
