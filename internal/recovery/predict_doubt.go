package recovery

import (
	"maps"
	"slices"

	"github.com/haven-ha/haven"
)

// Some faults make the outcome of a failure uncertain: a flapping connection, and a host that only the failing
// master cannot reach. A prediction that depends on such a fault is unknown, and names the fault.

const storeDropsOut = "its connection to a heartbeat store keeps dropping out"

// unreliableHosts returns the hosts with such a fault, sorted.
func (f *Facts) unreliableHosts() []haven.HostID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.Hosts)), func(id haven.HostID) bool {
		h := f.Hosts[id]
		return !h.Flaps && !h.StoreFlaps && !h.MasterLinkDown
	})
}

// unreliableHostObstacle looks for a surviving host whose unreliable connection makes it uncertain whether a hold with this reason
// would last. If there is one, it returns a pending obstacle that names the host and its fault.
func (f *failure) unreliableHostObstacle(hold string) (Obstacle, bool) {
	needsReport := slices.Contains([]string{haven.HoldStorageOutage, haven.HoldNoHost}, hold)
	countsHosts := hold == haven.HoldObserver || hold == haven.HoldMassFailure
	for _, id := range f.unreliable {
		o := Obstacle{Host: id, Hold: haven.Hold{Reason: hold}, Fault: FaultUnreliable, Pending: true}
		h, rejoins := f.f.Hosts[id], f.f.rejoins(id, f.m.in.Self, f.failed)
		needsStoreVote := hold == haven.HoldNoQuorum && f.f.isPair() && h.Votes
		switch {
		case !f.survives(id):
			continue
		case h.StoreFlaps && (hold == haven.HoldStorageOutage || needsStoreVote):
			o.Hold.Detail = storeDropsOut
		case h.Flaps && f.couldEnd(hold, h):
			o.Hold.Detail = "its heartbeats keep dropping out"
		case rejoins && f.f.VotingStore != "" && (needsReport || countsHosts):
			o.Hold.Detail = "it writes heartbeats, but does not report to the master"
		case rejoins && needsReport:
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

// couldEnd reports whether a hold could end in a moment in which all flapping hosts are healthy. h is one of them.
func (f *failure) couldEnd(hold string, h HostFacts) bool {
	switch hold {
	case haven.HoldNoQuorum:
		lost := func(id haven.HostID) bool {
			v := f.f.Hosts[id]
			switch {
			case !f.survives(id):
				return true
			case v.Flaps: // It votes in its healthy moments.
				return false
			default:
				return !v.Votes || v.Behind
			}
		}
		votes := len(slices.DeleteFunc(slices.Clone(f.f.Voters), lost))
		if f.f.VotingStore != "" && h.StoreVoteError == "" {
			votes++
		}
		return 2*votes > len(f.f.Voters) &&
			slices.ContainsFunc(f.flapping(), func(id haven.HostID) bool { return slices.Contains(f.f.Voters, id) })
	case haven.HoldObserver:
		return 2*(f.survivorCounts().reached+len(f.flapping())) >= f.f.Living
	case haven.HoldMassFailure:
		troubled := slices.DeleteFunc(slices.Concat(f.failed, f.flapping()), func(id haven.HostID) bool { return !f.f.Hosts[id].Troubled })
		return f.f.FailuresLeft+len(troubled) >= len(f.failed)
	case haven.HoldStorageOutage:
		// A power loss can be confirmed while the failed host's last reading of the store still counts.
		return !h.readsNoStore() || len(f.flapping()) > 1 || f.cause == PowerLost
	}
	return hold == haven.HoldNoHost || hold == haven.HoldMaybeElsewhere
}

// markUncertain replaces, in place, each obstacle that depends on an unreliable connection with a pending one.
func (f *failure) markUncertain(all Obstacles) Obstacles {
	for i, o := range all {
		hold := o.Hold.Reason
		switch {
		case o.Fault == FaultWatchdogStore, o.Fault == FaultLeaseStore: // It ends when a store works, as a storage outage does.
			hold = haven.HoldStorageOutage
		case o.Fault != FaultUsual && o.Fault != FaultLoneReader: // No connection ends the other faults.
			continue
		case hold == haven.HoldMaybeElsewhere && !f.f.Hosts[o.Host].Flaps: // Only the awaited host itself can answer.
			continue
		}
		if d, found := f.unreliableHostObstacle(hold); found {
			all[i] = d
		}
	}
	return all
}

// flapping returns the survivors whose heartbeats keep dropping out.
func (f *failure) flapping() []haven.HostID {
	return slices.DeleteFunc(slices.Clone(f.unreliable), func(id haven.HostID) bool { return !f.survives(id) || !f.f.Hosts[id].Flaps })
}
