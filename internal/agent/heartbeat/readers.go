package heartbeat

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/members"
)

// Who reads whose beats. If all read all, a thousand hosts would read two million records a
// second; see docs/dev/decisions/0026-cost-per-host.md.
const (
	// leastRead is how many other hosts' beats an agent reads at least, and nextRead how
	// many of those that come after it by name.
	leastRead = 2
	NextRead  = 3
)

// Bystander says whether this agent's judgement matters to nobody but itself: it has no
// vote, so it is not the next master. In a small cluster it judges all the same while it
// knows no master, for the people who ask it.
func (hb *Stores) Bystander() bool {
	if hb.d.Consensus.Election.Votes() {
		return false
	}
	_, known := hb.d.Consensus.Master()
	return known || hb.d.Hosts.Large()
}

// Search gives a host its turns to read all of one store for signs of a ledger. Hosts that boot
// together do that manyReaders at a time.
type Search struct {
	wait, period int  // in reads
	begun        bool // the read before was one of all
	whole        bool // one of all has not failed
	// Done says that there is nothing to wait for: all was read, or not even a part can be.
	Done atomic.Bool
}

// NewSearch is that of the host at a place among so many.
func NewSearch(place, hosts int) *Search {
	return &Search{wait: place / members.ManyReaders, period: hosts / members.ManyReaders}
}

// Due says whether the next read is one of all, and is told of the one before.
func (s *Search) Due(failed bool) bool {
	if s.begun {
		s.wait, s.whole = s.period, s.whole || !failed
	}
	if s.whole || !s.begun {
		s.Done.Store(s.whole || failed)
	}
	s.begun = s.wait == 0
	s.wait = max(0, s.wait-1)
	return s.begun
}

// Searched returns an error while this host has to keep out of the founding of a cluster,
// because a beat that it has not read yet may tell of a ledger.
func (hb *Stores) Searched() error {
	waits := hb.d.Hosts.Large() && slices.ContainsFunc(hb.Searches, func(s *Search) bool { return !s.Done.Load() })
	if waits && !hb.d.Consensus.Election.HasLedger() && hb.d.Consensus.LedgerSeen() == "" {
		return errors.New("it has not searched the stores for a ledger yet")
	}
	return nil
}

// newFocus has an agent that judges for nobody read only what it needs of one more store.
func (hb *Stores) newFocus() func(failed bool) []haven.HostID {
	place, _ := slices.BinarySearch(hb.d.Hosts.Hypervisors(), hb.d.Host)
	s := NewSearch(place, len(hb.d.Hosts.Hypervisors()))
	hb.Searches = append(hb.Searches, s)
	return func(failed bool) []haven.HostID {
		if !hb.Bystander() {
			return nil
		}
		return hb.worthReading(s, failed)
	}
}

// worthReading are the hosts that vote, the next few by name, and those that the master
// wants to hear of; nil for all. So somebody without a vote knows each host's beats, too.
func (hb *Stores) worthReading(s *Search, failed bool) []haven.HostID {
	hosts := hb.d.Consensus.Gossip.Voters()
	if _, known := hb.d.Consensus.Master(); !known {
		var leaderless bool
		// Before a cluster is founded, any beat may tell of a ledger. And an isolated host has
		// to count how many of the others still have a master, unless it sees that there is none.
		if hosts, leaderless = hb.ledgerKeepers(); len(hosts) == 0 && s.Due(failed) || !leaderless && hb.d.Isolated() {
			return nil
		}
	}
	all := hb.d.Hosts.Hypervisors()
	self, _ := slices.BinarySearch(all, hb.d.Host)
	for i := range min(NextRead, len(all)-1) {
		hosts = append(hosts, all[(self+1+i)%len(all)])
	}
	hosts = slices.DeleteFunc(append(hosts, hb.Watched()...), func(id haven.HostID) bool {
		_, writes := slices.BinarySearch(all, id)
		return !writes || id == hb.d.Host
	})
	slices.Sort(hosts)
	if hosts = slices.Compact(hosts); len(hosts) < leastRead {
		return nil
	}
	return hosts
}

// ledgerKeepers are the hosts whose beats say that they have the ledger, and whether some of
// them live and none of those has a master.
func (hb *Stores) ledgerKeepers() (hosts []haven.HostID, leaderless bool) {
	live, led := false, false
	for _, s := range hb.Snapshots() {
		for i := range s.Hosts {
			if h := &s.Hosts[i]; h.Host != hb.d.Host && h.Agent.Seen && h.Agent.Beat.KnowsLedger {
				hosts = append(hosts, h.Host)
				live = live || h.Agent.Moving == haven.Yes
				led = led || h.Agent.Moving == haven.Yes && h.Agent.Beat.Master != ""
			}
		}
	}
	return hosts, live && !led
}

// Watches says whether the reader is one of those without a vote that tell of a subject in
// trouble; both are places among so many hypervisors, sorted by name. They are those that read
// it all the time, and some that are spread evenly: neighbours by name share a rack.
func Watches(reader, subject, hosts int) bool {
	ahead := (subject - reader + hosts) % hosts
	return ahead <= NextRead || ahead%((hosts+members.ManyReaders-1)/members.ManyReaders) == 0
}

// Watchers says, for each reader, of which hosts in trouble the master wants to hear from it.
func (hb *Stores) Watchers(troubled []haven.HostID) map[haven.HostID][]haven.HostID {
	if len(troubled) == 0 {
		return nil
	}
	all, by := hb.d.Hosts.Hypervisors(), map[haven.HostID][]haven.HostID{}
	for _, id := range troubled {
		subject, writes := slices.BinarySearch(all, id)
		for reader := 0; writes && reader < len(all); reader++ {
			if Watches(reader, subject, len(all)) {
				by[all[reader]] = append(by[all[reader]], id)
			}
		}
	}
	for _, voter := range hb.d.Consensus.Election.Voters() {
		by[voter] = troubled
	}
	return by
}
