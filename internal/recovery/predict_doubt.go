package recovery

import (
	"maps"
	"slices"

	"github.com/haven-ha/haven"
)

// Some faults make the outcome of a failure uncertain: a flapping connection, and a host that only the failing
// master cannot reach. A prediction counts such a host as absent. If it then finds too few hosts, its answer is unknown,
// and names the fault. It does not try to tell whether the host would be back in time.

// unreliableHosts returns the hosts with such a fault, sorted.
func (f *Facts) unreliableHosts() []haven.HostID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.Hosts)), func(id haven.HostID) bool {
		h := f.Hosts[id]
		return !h.Flaps && !h.StoreFlaps && !h.MasterLinkDown
	})
}

// unreliableHostObstacle looks for a surviving host with an unreliable connection, which could end a hold with this
// reason. If there is one, it returns a pending obstacle that names the host and its fault.
func (f *failure) unreliableHostObstacle(hold string) (Obstacle, bool) {
	for _, id := range f.unreliable {
		o := Obstacle{Host: id, Hold: haven.Hold{Reason: hold}, Fault: FaultUnreliable, Pending: true}
		h, rejoins := f.f.Hosts[id], f.f.rejoins(id, f.m.in.Self, f.failed)
		needsStore := hold == haven.HoldStorageOutage || (hold == haven.HoldNoQuorum && f.f.isPair())
		switch {
		case !f.survives(id):
			continue
		case hold == haven.HoldNoQuorum && !slices.Contains(f.f.Voters, id):
			continue
		case h.StoreFlaps && needsStore:
			o.Hold.Detail = "its connection to a heartbeat store keeps dropping out"
		case h.Flaps:
			o.Hold.Detail = "its heartbeats keep dropping out"
		case rejoins && f.f.VotingStore != "":
			o.Hold.Detail = "it writes heartbeats, but does not report to the master"
		case rejoins:
			o.Hold.Detail = "other hosts reach it, but the master does not"
		default:
			continue
		}
		return o, true
	}
	return Obstacle{}, false
}

// unaskedVoter returns a surviving voter that the failing master cannot ask for its tests of fence devices, or "".
// One voter that reaches a device is enough.
func (f *failure) unaskedVoter() haven.HostID {
	for _, id := range f.f.Voters {
		if f.f.rejoins(id, f.m.in.Self, f.failed) {
			return id
		}
	}
	return ""
}

// markUncertain replaces, in place, each obstacle that an unreliable connection could end with a pending one.
func (f *failure) markUncertain(all Obstacles) Obstacles {
	for i, o := range all {
		if hold := f.holdForLackOfHosts(o); hold != "" {
			if doubt, found := f.unreliableHostObstacle(hold); found {
				all[i] = doubt
			}
		}
	}
	return all
}

// holdForLackOfHosts returns the hold that an obstacle stands for, if more working connections could end it, or "".
func (f *failure) holdForLackOfHosts(o Obstacle) string {
	switch reason := o.Hold.Reason; {
	case o.Fault == FaultWatchdogStore, o.Fault == FaultLeaseStore: // It ends when a store works, as a storage outage does.
		return haven.HoldStorageOutage
	case o.Fault != FaultUsual && o.Fault != FaultLoneReader:
		return ""
	case reason == haven.HoldMaybeElsewhere && f.f.Hosts[o.Host].Flaps: // Only the awaited host itself can answer.
		return reason
	case reason == haven.HoldNoQuorum, reason == haven.HoldObserver, reason == haven.HoldMassFailure, reason == haven.HoldStorageOutage:
		return reason
	}
	return ""
}

// flapping returns the survivors whose heartbeats keep dropping out.
func (f *failure) flapping() []haven.HostID {
	return slices.DeleteFunc(slices.Clone(f.unreliable), func(id haven.HostID) bool { return !f.survives(id) || !f.f.Hosts[id].Flaps })
}
