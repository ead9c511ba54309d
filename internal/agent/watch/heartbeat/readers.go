package heartbeat

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
)

// This file decides who reads whose heartbeats. If every host read all of them, a thousand hosts would
// read two million records a second; see docs/dev/decisions/0026-cost-per-host.md.
const (
	// minRead is the minimum number of other hosts whose heartbeats an agent reads. successorsRead is how many of
	// its successors by name it always reads.
	minRead        = 2
	successorsRead = 3
)

// Bystander reports whether this agent is a non-voter, which cannot become the next master and so
// need not watch all hosts. In a small cluster it returns false while no master is known, because
// the agent must then answer operators itself.
func (hb *Stores) Bystander() bool {
	if hb.d.Consensus.Election.Votes() {
		return false
	}
	_, known := hb.d.Consensus.Master()
	return known || hb.d.Hosts.Large()
}

// newHostSelector returns the function that selects the heartbeats to read from one store; nil selects all. Only
// a bystander reads a subset.
func (hb *Stores) newHostSelector() func(failed bool) []haven.HostID {
	all := hb.d.Hosts.Hypervisors()
	place, _ := slices.BinarySearch(all, hb.d.Host)
	s := newSearch(place, len(all))
	if hb.set == nil { // Only the initial stores are searched for a ledger: when one is added later, a ledger exists.
		hb.Searches = append(hb.Searches, s)
	}
	return func(failed bool) []haven.HostID {
		if !hb.Bystander() {
			return nil
		}
		return hb.hostsToRead(s, failed)
	}
}

// hostsToRead returns the hosts that a bystander reads, or nil for all: the voters, its successors by
// name, and those that the master asked for. Every host is thus also read by a non-voter.
func (hb *Stores) hostsToRead(s *LedgerSearch, failed bool) []haven.HostID {
	hosts := hb.d.Consensus.Gossip.Voters()
	if _, known := hb.d.Consensus.Master(); !known {
		var leaderless bool
		// Two cases need all heartbeats. Before the cluster is bootstrapped, any heartbeat may show that a ledger
		// already exists. And an isolated host must count how many others still have a master, unless it can see
		// that no master exists.
		if hosts, leaderless = hb.ledgerHolders(); (len(hosts) == 0 && s.FullReadDue(failed)) || (!leaderless && hb.d.Isolated()) {
			return nil
		}
	}
	all := hb.d.Hosts.Hypervisors()
	self, _ := slices.BinarySearch(all, hb.d.Host)
	for i := range min(successorsRead, len(all)-1) {
		hosts = append(hosts, all[(self+1+i)%len(all)])
	}
	hosts = slices.DeleteFunc(append(hosts, hb.Watched()...), func(id haven.HostID) bool {
		_, writes := slices.BinarySearch(all, id)
		return !writes || id == hb.d.Host
	})
	slices.Sort(hosts)
	if hosts = slices.Compact(hosts); len(hosts) < minRead {
		return nil
	}
	return hosts
}

// ledgerHolders returns the hosts whose heartbeats show that they have the ledger. Leaderless is true if
// some of them are alive and none of those has a master.
func (hb *Stores) ledgerHolders() (hosts []haven.HostID, leaderless bool) {
	live, led := false, false
	for _, s := range hb.Snapshots() {
		for i := range s.Hosts {
			if h := &s.Hosts[i]; h.Host != hb.d.Host && h.Agent.Seen && h.Agent.Heartbeat.KnowsLedger {
				hosts = append(hosts, h.Host)
				live = live || h.Agent.Moving == haven.Yes
				led = led || (h.Agent.Moving == haven.Yes && h.Agent.Heartbeat.Master != "")
			}
		}
	}
	return hosts, live && !led
}

// watches reports whether a non-voting reader reports on a suspect subject. Both are indexes into the
// hypervisors sorted by name. The watchers are the hosts that always read the subject, plus some that are
// spread evenly, because neighbours by name share a rack.
func watches(reader, subject, hosts int) bool {
	ahead := (subject - reader + hosts) % hosts
	return ahead <= successorsRead || ahead%((hosts+members.MaxHeartbeatReaders-1)/members.MaxHeartbeatReaders) == 0
}

// Watchers returns, for each reader, the suspects whose heartbeats it must report to the master.
func (hb *Stores) Watchers(suspects []haven.HostID) map[haven.HostID][]haven.HostID {
	if len(suspects) == 0 {
		return nil
	}
	all, by := hb.d.Hosts.Hypervisors(), map[haven.HostID][]haven.HostID{}
	for _, id := range suspects {
		subject, writes := slices.BinarySearch(all, id)
		for reader := 0; writes && reader < len(all); reader++ {
			if watches(reader, subject, len(all)) {
				by[all[reader]] = append(by[all[reader]], id)
			}
		}
	}
	for _, voter := range hb.d.Consensus.Election.Voters() {
		by[voter] = suspects
	}
	return by
}

// SetWatched sets the hosts whose heartbeats the master asked for.
func (hb *Stores) SetWatched(hosts []haven.HostID) {
	hb.watchMu.Lock()
	defer hb.watchMu.Unlock()
	hb.watched = hosts
}

// Watched returns the hosts whose heartbeats the master asked for.
func (hb *Stores) Watched() []haven.HostID {
	hb.watchMu.Lock()
	defer hb.watchMu.Unlock()
	return hb.watched
}
