package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// survivors counts hosts by their state. The counts are made once for the whole cluster, and each prediction
// subtracts the hosts that fail in it.
type survivors struct {
	reached, connected int
	// agents counts the hosts whose agent is alive on the network. A host that is not the master considers only these
	// hosts reached.
	agents int
	// writers counts the hosts that should write heartbeats. unheard counts those that do, but do not report to the
	// master or do not read their heartbeats back.
	writers, unheard int
	readers          int // the hosts that report on their stores
	// working and untried count, for each store, the hosts that can use it and those that do not know yet.
	working, untried map[storeKey]int
}

func (p *Predictor) countSurvivors() {
	p.usualStores = usualStoreIDs(p.f.Hosts)
	p.survivors = survivors{working: map[storeKey]int{}, untried: map[storeKey]int{}}
	for id := range p.f.Hosts {
		p.count(&p.survivors, id, 1)
	}
}

// count adds a host to the counts, or with n = -1 removes it.
func (p *Predictor) count(c *survivors, id haven.HostID, n int) {
	when := func(counts bool) int {
		if counts {
			return n
		}
		return 0
	}
	h := p.s.Hosts[id]
	facts := p.f.Hosts[id]
	view := p.m.in.Hosts[id]
	c.reached += when(facts.Reached)
	c.connected += when(view.Connected)
	c.agents += when(view.Connected || view.Verdict == haven.VerdictHealthy || view.Verdict == haven.VerdictStorageLost)
	c.readers += when(len(facts.Stores) > 0)
	hasStores := h != nil && (h.Role != haven.RoleWitness || len(facts.Stores) > 0) // A witness needs none.
	if hasStores {
		c.writers += when(!h.ConfirmedOff() && !p.s.OutOfService(h) && view.Leave == haven.LeaveNone)
		c.unheard += when(!view.Connected && view.Verdict != haven.VerdictShutdown && reportsByHeartbeat(view.Verdict))
		// The master's verdict on another host shows whether its writes arrive, but that on itself does not.
		writesArrive := view.Verdict == haven.VerdictHealthy || facts.WritesArrive
		c.unheard += when(view.Connected && writesArrive && facts.readsNoStore())
	}
	for name, works := range facts.Stores {
		store := p.storeOf(facts, name)
		c.working[store] += when(works == haven.Yes)
		c.untried[store] += when(works == haven.Unknown)
	}
}

func (h HostFacts) readsNoStore() bool {
	for _, works := range h.Stores {
		if works != haven.No {
			return false
		}
	}
	return len(h.Stores) > 0
}

// survivorCounts returns the counts without the failed hosts.
func (f *failure) survivorCounts() survivors {
	c := f.survivors
	c.working, c.untried = maps.Clone(c.working), maps.Clone(c.untried)
	for _, id := range f.failed {
		f.count(&c, id, -1)
	}
	return c
}

// storeWorks reports whether some host could detect on a store that a heartbeat has stopped. It must see its own
// heartbeat there, and a second one if any other host should be writing.
func (c survivors) storeWorks() haven.Tri {
	enough := func(n int) bool { return n > 0 && n+c.unheard >= min(2, c.writers) }
	works := haven.No
	for store, n := range c.working {
		if enough(n) {
			return haven.Yes
		}
		if enough(n + c.untried[store]) {
			works = haven.Unknown
		}
	}
	return works
}

// rejoins reports whether host id, which only the current master cannot reach, would report again because that
// master fails and another is elected.
func (f *Facts) rejoins(id, master haven.HostID, failed []haven.HostID) bool {
	return f.Hosts[id].MasterLinkDown && slices.Contains(failed, master) && !slices.Contains(failed, id)
}

// staysAway reports whether a host that does not report now would survive the failure, and still not report.
func (f *failure) staysAway(id haven.HostID) bool {
	return f.survives(id) && !f.f.rejoins(id, f.m.in.Self, f.failed)
}

// isPair reports whether the cluster is two hosts, with a store as the third voter.
func (f *Facts) isPair() bool { return f.VotingStore != "" && f.Living <= 2 }

// NoQuorum returns why there would be no master without these hosts, or "".
func (f *Facts) NoQuorum(master haven.HostID, failed ...haven.HostID) string {
	var left, behind []haven.HostID
	for _, id := range f.Voters {
		switch h := f.Hosts[id]; {
		case !h.Votes || slices.Contains(failed, id):
		case h.Behind:
			behind = append(behind, id)
		default:
			left = append(left, id)
		}
	}
	leads := func(id haven.HostID) bool {
		followers := slices.DeleteFunc(slices.Clone(left), func(v haven.HostID) bool { return slices.Contains(f.Hosts[id].Unreachable, v) })
		return id == master || 2*len(followers) > len(f.Voters)
	}
	switch {
	case len(f.Voters) == 0:
	case f.VotingStore != "" && len(f.Voters) == 2 && len(left) == 1: // The survivor of two needs the store's vote.
		if why := f.Hosts[left[0]].StoreVoteError; why != "" {
			return fmt.Sprintf("%s would need the vote of store %s, and cannot use it: %s", left[0], f.VotingStore, why)
		}
	case f.VotingStore == "" && len(f.Voters) <= 2 && f.Hosts[master].StoreVoteError != "": // A store should vote, and cannot.
		return f.Hosts[master].StoreVoteError
	case 2*len(left) <= len(f.Voters):
		why := fmt.Sprintf("%d of %d voters would be left, which is no majority", len(left), len(f.Voters))
		return why + f.whyBehind(behind)
	case !slices.ContainsFunc(left, leads):
		return fmt.Sprintf("the remaining voters (%s) cannot reach each other", plain.Join(left))
	}
	return ""
}

// whyBehind explains why the votes of these hosts do not count, as clauses to append.
func (f *Facts) whyBehind(behind []haven.HostID) (why string) {
	var joining, stuck []haven.HostID
	for _, id := range behind {
		switch h := f.Hosts[id]; {
		case h.AddressMissing:
			why += fmt.Sprintf("; %s has lost its address", id)
		case h.Joining:
			joining = append(joining, id)
		default:
			stuck = append(stuck, id)
		}
	}
	if len(joining) > 0 {
		why += fmt.Sprintf("; %s %s still joining", plain.Join(joining), plain.SingularOrPlural(len(joining), "is", "are"))
	}
	if len(stuck) > 0 {
		why += fmt.Sprintf("; the newest ledger entries are not stored on %s. If that lasts, check the network and the data disk there", plain.Join(stuck))
	}
	return why
}

// awaitedJoiners returns a pending obstacle for each voter that is still joining, if there would be a master
// without the lost hosts once those voters have caught up.
func (f *Facts) awaitedJoiners(master haven.HostID, lost []haven.HostID) (all Obstacles) {
	later := *f
	later.Hosts = maps.Clone(f.Hosts)
	for _, id := range f.Voters {
		h := f.Hosts[id]
		catchesUp := h.Votes && h.Behind && h.Joining
		if catchesUp && !h.AddressMissing && !slices.Contains(lost, id) {
			all = append(all, Obstacle{Host: id, Hold: haven.Hold{Reason: haven.HoldNoQuorum}, Fault: FaultJoining, Pending: true})
			h.Behind = false
			later.Hosts[id] = h
		}
	}
	if later.NoQuorum(master, lost...) != "" {
		return nil
	}
	return all
}

// detect predicts whether the survivors would have a master, and whether and when its detector
// would declare the host failed.
func (f *failure) detect() {
	id := f.h.ID
	d := &f.f.Detector
	left := f.survivorCounts()
	reached := min(left.reached, left.agents)
	lacksNeighbour := left.connected < 2 && !f.f.isPair() // A probe needs a neighbour of the master.
	lost := slices.Concat(f.failed, f.flapping())
	if why := f.f.NoQuorum(f.m.in.Self, lost...); why != "" {
		f.unobserved = Obstacles{obstacle(id, haven.HoldNoQuorum, why)}
		if joiners := f.f.awaitedJoiners(f.m.in.Self, lost); len(joiners) > 0 {
			f.unobserved = joiners
		}
	} else if 2*reached < f.f.Living || lacksNeighbour {
		f.unobserved = Obstacles{obstacle(id, haven.HoldObserver, fmt.Sprintf("the master would reach only %d of %d hosts", reached, f.f.Living))}
	}
	f.confirmedAfter = max(d.Silence, d.StaleAfter+time.Duration(d.Rounds)*d.Round)
	f.detectByStorage(left)
	f.detectWithoutRecord(left)
	f.detectWithoutRouters(left)
	if f.hasVMs(f.h) {
		switch f.m.in.Hosts[id].Leave {
		case haven.LeaveNone:
		case haven.LeaveShutdown:
			o := obstacle(id, haven.HoldHostShutDown, "")
			if f.m.in.Hosts[id].Connected { // Its last heartbeat and its last report decide whether its end counts as a failure.
				o.Fault, o.Pending = FaultShuttingDown, true
			}
			f.unobserved = append(f.unobserved, o)
		default:
			f.unconfirmed = append(f.unconfirmed, Obstacle{Host: id, Hold: haven.Hold{Reason: haven.HoldNeedsOperator}, Fault: FaultAgentStopped})
		}
	}
	f.unobserved = f.markUncertain(f.unobserved)
	f.unconfirmed = slices.Concat(f.unobserved, f.markUncertain(f.unconfirmed))
}

// detectByStorage adds what the detector needs from the storage: a store that shows that the
// heartbeats have stopped and, without stores or after it has seen writes, idle disks.
func (f *failure) detectByStorage(left survivors) {
	d, works := &f.f.Detector, left.storeWorks()
	silenceSuffices := d.Stores > 0 || d.FenceWithoutStore
	switch {
	case d.Stores > 0 && works != haven.Yes:
		o := obstacle(f.h.ID, haven.HoldStorageOutage, "")
		o.Pending = works == haven.Unknown
		tooFewReaders := left.readers == 0 || slices.Contains(slices.Collect(maps.Values(left.working)), 1)
		if !o.Pending && tooFewReaders {
			o.Fault = FaultLoneReader
		}
		f.noStore = f.markUncertain(Obstacles{o})
		if left.readers >= 2 || f.m.inventories.isWitness(f.s) {
			f.unconfirmed = append(f.unconfirmed, o)
		} else { // If the only host that reads the stores sees no heartbeats, it assumes a fault of its own.
			f.unobserved = append(f.unobserved, o)
		}
	case silenceSuffices && !f.m.in.Hosts[f.h.ID].DisksActive(): // Its disks need not be watched.
	case f.facts.DisksUnseen != "" && f.hasVMs(f.h):
		o := obstacle(f.h.ID, haven.HoldNeedsOperator, f.facts.DisksUnseen)
		if silenceSuffices {
			o.Fault = FaultDisksActive
		}
		f.unconfirmed = append(f.unconfirmed, o)
	default:
		f.confirmedAfter = max(f.confirmedAfter, max(d.SuspectAfter, f.election)+f.f.DiskIdle+time.Duration(d.Rounds)*d.Round)
	}
}

// DisksActive reports whether the host does not report, and the detector sees its VMs write or waits to see them stop.
func (v HostView) DisksActive() bool {
	writes := slices.ContainsFunc(v.Evidence, func(e haven.Evidence) bool { return e.Kind == haven.EvidenceDisk && e.Value == haven.Yes })
	return !v.Connected && (writes || v.MayWrite)
}
