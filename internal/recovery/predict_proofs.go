package recovery

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// commandObstacles returns what would prevent a power-off, a storage cut or the revocation of a storage lease,
// whatever the devices do. check is the machine's check for that command.
func (f *failure) commandObstacles(check func(*ledger.State, *ledger.Host, *ledger.Incident, HostView) haven.Hold) Obstacles {
	// check returns only the first hold that it finds. So the cluster-wide holds are collected here, and hidden from
	// check, which then finds the hold that is specific to this host.
	s, safetyLimits := *f.s, f.m.in.SafetyLimits
	all := slices.Clone(f.unconfirmed)
	if s.Disarm != nil {
		all = append(all, Obstacle{Hold: disarmedHold(f.s)})
	}
	for _, hold := range safetyLimits {
		all = append(all, Obstacle{Hold: hold, Pending: hold.Reason == haven.HoldGrace})
	}
	added := 0
	for i, id := range slices.Concat(f.failed, f.flapping()) {
		if h := s.Hosts[id]; h != nil && !s.OutOfService(h) && !f.f.Hosts[id].Troubled {
			added++
		}
		if i < slices.Index(f.failed, f.h.ID) { // Those hosts are fenced first, and count against the limit.
			s.Fences = append(slices.Clip(s.Fences), ledger.Fence{Host: id, Incident: haven.IncidentID(id), At: f.m.now})
		}
	}
	s.Disarm, f.m.in.SafetyLimits = nil, nil
	hold := check(&s, f.h, &ledger.Incident{Host: f.h.ID}, HostView{})
	f.m.in.SafetyLimits = safetyLimits
	if hold.Reason != "" {
		all = append(all, Obstacle{Host: f.h.ID, Hold: hold, LeaseStandby: f.facts.LeaseStandby})
	}
	if added > f.f.FailuresLeft && !s.OutOfService(f.h) {
		all = append(all, obstacle(f.h.ID, haven.HoldMassFailure, ""))
	}
	return f.markUncertain(all)
}

// noProof returns the obstacle of a device that is missing or gives no proof.
func (f *failure) noProof(reason string) Obstacle {
	return Obstacle{Host: f.h.ID, Hold: haven.Hold{Reason: reason}, WatchdogStandby: f.m.in.Hosts[f.h.ID].WatchdogStandby, LeaseStandby: f.facts.LeaseStandby}
}

// deviceObstacles lists the devices that would give no proof.
func (f *failure) deviceObstacles(devices ...Device) (all Obstacles) {
	for _, d := range devices {
		o := f.noProof(haven.HoldFenceBlocked)
		switch lost := f.cutOffBy(Destination{Host: f.h.ID, Device: d.Name}); {
		case f.unpowered(d):
		case lost != "":
			o = f.lostWithObstacle(lost, haven.HoldFenceBlocked)
		case d.Failure == fencing.FailureUnreachable && f.unaskedVoter() != "":
			o = obstacle(f.unaskedVoter(), haven.HoldFenceBlocked, "it does not report to the master, and the master cannot reach fence device "+d.Name)
			o.Fault, o.Pending = FaultUnreliable, true
		case d.Failure != fencing.FailureNone || !d.Tested || !d.Trusted:
			o.Fault = FaultDevice
			o.Device = d
			o.Pending = !d.Tested && d.Failure == fencing.FailureNone
		case f.nextHopUnknown(Destination{Host: f.h.ID, Device: d.Name}):
			o.Fault, o.Device, o.Pending = FaultRouterUnknown, d, true
		default:
			continue
		}
		all = append(all, o)
	}
	return all
}

func (f *failure) unpowered(d Device) bool { return d.BMC && f.cause == MainsLost }

// commandTook estimates how long a fence command and its verification take: three requests to the slowest device.
func commandTook(devices []Device) (took time.Duration) {
	for _, d := range devices {
		took = max(took, 3*d.Took)
	}
	return took
}

// byFence returns the route through a power-off. One level whose devices all work is enough. faults has the
// obstacles of all levels.
func (f *failure) byFence() (r Route, faults Obstacles) {
	var levels []Route
	silent := time.Duration(0)
	for _, devices := range f.facts.Levels {
		level := Route{After: max(f.fenceTook, commandTook(devices)), Obstacles: f.deviceObstacles(devices...)}
		levels, faults = append(levels, level), append(faults, level.Obstacles...)
		if slices.ContainsFunc(devices, func(d Device) bool { return f.unpowered(d) || d.Failure == fencing.FailureUnreachable }) {
			silent = deadBMCTimeout // The proof waits for the silent device to time out, because it might report "on".
		}
	}
	if len(levels) == 0 { // The host has no device, or only a poison pill (a request to reset itself), which gives no proof.
		levels = []Route{{Obstacles: Obstacles{f.noProof(haven.HoldNoDevice)}}}
	}
	level := bestRoute(levels[0], levels...)
	return Route{
		Proof: haven.ProofPowerOff, Detected: f.confirmedAfter,
		After:     max(f.confirmedAfter, f.f.Detector.SuspectAfter+f.m.cfg.DumpWait) + silent + level.After,
		Obstacles: slices.Concat(f.commandObstacles(f.m.fencing.fenceHold), level.Obstacles),
	}, faults
}

// byReading returns the routes in which a BMC already reports off. They need no command, so power-off limits do
// not apply.
func (f *failure) byReading() (all []Route) {
	d := &f.f.Detector
	for _, level := range f.facts.Levels {
		unread := func(dev Device) bool { return !dev.BMC || dev.ProvesByCompletion }
		if f.cause != PowerLost || len(level) == 0 || slices.ContainsFunc(level, unread) {
			continue
		}
		took := level[0].Took
		read := max(d.SuspectAfter, f.election) + took + max(f.f.Probe, time.Duration(d.OffReadings-1)*(d.OffGap+took))
		after := max(read, time.Duration(d.OffHeartbeatAge*float64(d.HeartbeatInterval)))
		obstacles := slices.Concat(f.unobserved, f.deviceObstacles(level...))
		if slices.ContainsFunc(level, func(dev Device) bool { return !dev.Identified }) {
			obstacles = append(obstacles, f.noStore...) // Only a BMC with the host's GUID is believed without a store.
		}
		for i, o := range obstacles {
			// For a few seconds, the failed host's last report and heartbeat make up for the survivors' lack of stores.
			if lacksStore := o.Hold.Reason == haven.HoldStorageOutage && (o.Fault == FaultUsual || o.Fault == FaultLoneReader); lacksStore && !o.Pending {
				obstacles[i].Fault, obstacles[i].Pending = FaultProofMayBeLate, true
			}
		}
		all = append(all, Route{Proof: haven.ProofPowerOff, After: after, Obstacles: obstacles})
	}
	return all
}

// byWatchdog returns the route through the host's watchdog, if that is armed.
func (f *failure) byWatchdog() []Route {
	if !f.m.in.Hosts[f.h.ID].WatchdogArmed(f.h) {
		return nil
	}
	r := Route{
		Proof: haven.ProofWatchdog, Detected: f.confirmedAfter, Obstacles: slices.Clone(f.unconfirmed),
		After: max(f.confirmedAfter, f.election+fencing.WatchdogWait(f.h.Watchdog.Bound)),
	}
	r.Obstacles = f.withUnreadStores(r.Obstacles, FaultWatchdogStore, func(store string) bool {
		return len(f.h.Watchdog.Stores) >= len(f.facts.Stores) || f.facts.Stores[store] == haven.Yes
	})
	return []Route{r}
}

// withUnreadStores adds an obstacle for each store that a watchdog or a storage lease has declared, and that no
// survivor could read.
func (f *failure) withUnreadStores(all Obstacles, fault Fault, declared func(store string) bool) Obstacles {
	left := f.survivorCounts()
	for _, store := range slices.Sorted(maps.Keys(f.facts.Stores)) {
		if !declared(store) {
			continue
		}
		if key := f.storeOf(f.facts, store); left.working[key] == 0 && len(f.noStore) == 0 {
			o := obstacle(f.h.ID, haven.HoldFenceBlocked, store)
			o.Fault, o.Pending = fault, left.untried[key] > 0
			all = f.markUncertain(append(all, o))
		} else if lost := f.cutOffBy(Destination{Store: store}); lost != "" {
			all = append(all, f.lostWithObstacle(lost, haven.HoldFenceBlocked))
		}
	}
	return all
}

// byCut adds each VM's route by a storage cut to a prediction, and returns the route that would let
// all VMs restart.
func (f *failure) byCut(p *Prediction) Route {
	id, permitted := f.h.ID, f.commandObstacles(f.m.fencing.cutHold)
	through := func(names []string, uncovered string) Route {
		devices := slices.DeleteFunc(slices.Clone(f.facts.Storage), func(d Device) bool { return len(names) > 0 && !slices.Contains(names, d.Name) })
		r := Route{
			Proof: haven.ProofStorageCut, Detected: f.confirmedAfter, After: f.confirmedAfter + commandTook(devices),
			Obstacles: slices.Concat(permitted, f.deviceObstacles(devices...)),
		}
		r.LeavesLocks = p.Off.Obstacles.Clear() == haven.No && !slices.ContainsFunc(devices, func(d Device) bool { return d.DropsLocks })
		if uncovered != "" {
			r.Obstacles = append(r.Obstacles, obstacle(id, haven.HoldNotCovered, uncovered))
		}
		return r
	}
	var needed, uncovered []string
	p.cut = make(map[haven.VMID]Route, len(f.vms[id]))
	for _, vm := range f.vms[id] {
		devices, why := f.m.fenceable(vm, func(string) bool { return true })
		switch {
		case StaysOffAfterFailure(f.s, vm):
		case why != "":
			p.cut[vm.ID], uncovered = through(nil, vm.Name+": "+why), append(uncovered, vm.Name)
		default:
			p.cut[vm.ID], needed = through(devices, ""), append(needed, devices...)
			p.First = bestRoute(p.First, p.cut[vm.ID])
		}
	}
	slices.Sort(uncovered)
	if f.m.hasGuests(f.h) {
		uncovered = append(uncovered, "the cloud manager's guests")
	}
	all := through(needed, SomeNames(uncovered))
	p.First = bestRoute(p.First, all)
	return all
}

// SomeNames lists the first few names, and counts the rest.
func SomeNames(names []string) string { return plain.JoinAtMost(names, 3) }
