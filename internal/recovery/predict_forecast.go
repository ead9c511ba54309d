package recovery

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Forecast is where the VMs of failed hosts would go.
type Forecast struct {
	// Placed has an answer for each VM that runs on the hosts now.
	Placed []vmrestart.Placement
	// Runs is the time from the proof that allows a VM's restart until the VM runs again.
	Runs map[haven.VMID]time.Duration
	// AwaitsProofFor has the VMs that the first proof frees, but that wait for one which needs a later proof, because
	// of the start order or a strict affinity group. The value is that other VM.
	AwaitsProofFor map[haven.VMID]haven.VMID
	// FailingWaits are the waits of these VMs that would end only with their timeout. Runs includes them.
	FailingWaits []FailingWait
}

// Stage says which proof frees a VM from its failed host: the first, a later one, or none.
// The VMs of one host can differ, because a storage cut may cover only some of them.
type Stage int

// The stages. VMs of an earlier stage are placed first, regardless of priority.
const (
	FreedByFirstProof Stage = iota
	FreedByLaterProof
	NeverFreed
)

// Delay says what keeps a VM of a failed host from restarting after the first proof. The zero value means nothing does.
type Delay struct {
	Stage Stage
	// Held means that a hold keeps the VM down even if a proof frees it.
	Held bool
}

// StaysDown reports whether the VM would not be restarted.
func (d Delay) StaysDown() bool { return d.Held || d.Stage == NeverFreed }

// Forecast plans for the failure of these hosts at once. start is how long one start takes.
func (p *Predictor) Forecast(o PlanningInput, failed []haven.HostID, delays map[haven.VMID]Delay, start time.Duration) Forecast {
	o.Hosts = p.candidatesAfter(o.Hosts, failed)
	f := Forecast{Placed: vmrestart.PlanFailure(o.Hosts, o.VMs, o.Limits, failed)}
	waves := make([]vmrestart.WaveVM, 0, len(p.s.VMs))
	for _, id := range p.s.VMIDs() {
		vm := p.s.VMs[id]
		policy := p.s.PolicyOf(vm)
		w := vmrestart.WaveVM{ID: id, Name: vm.Name, Priority: policy.Priority, After: policy.StartAfter, Phase: p.wavePhase(vm, failed)}
		waves = append(waves, w)
	}
	waits := startWaits(p.m.now, waves)
	tiedBy := p.membersFreedLater(f.Placed, delays)
	stranded := func(id haven.VMID) bool { return delays[tiedBy[id]].Stage == NeverFreed }
	f.AwaitsProofFor = awaitedProofs(waits, tiedBy, delays)
	if rounds := startRounds(waits); len(delays)+len(rounds) > 0 {
		o.placeInTurns(f.Placed, failed, func(id haven.VMID) int {
			stage := delays[id].Stage
			switch {
			case delays[id].StaysDown(), stranded(id): // It must not take room from the VMs that restart.
				stage = NeverFreed
			case f.AwaitsProofFor[id] != "":
				stage = FreedByLaterProof
			}
			return int(stage)*maxRounds + rounds[id]
		})
	}
	for i, at := range f.Placed {
		if stranded(at.VM) {
			f.Placed[i] = vmrestart.Placement{VM: at.VM, Hold: haven.HoldNoHost, Why: "another VM of its affinity group would stay on the failed host"}
		}
	}
	started := slices.DeleteFunc(slices.Clone(f.Placed), func(at vmrestart.Placement) bool { return delays[at.VM].StaysDown() })
	f.FailingWaits = p.waitsFailingAfter(started)
	for _, w := range f.FailingWaits {
		i := slices.IndexFunc(waves, func(vm vmrestart.WaveVM) bool { return vm.ID == w.On })
		waves[i].NeverMeets = append(waves[i].NeverMeets, w.Ready)
	}
	f.Runs = vmrestart.StartTimes(waves, started, vmrestart.StartPace{PerHost: o.Limits.StartsPerHost, Total: o.StartsTotal, Took: start})
	return f
}

// candidatesAfter returns the planner's hosts as they would be after a failure. A host that has lost its stores gets no
// VMs while a store works for another host. It gets them again once the last such host has failed; see Candidates.
func (p *Predictor) candidatesAfter(hosts []vmrestart.PlanHost, failed []haven.HostID) []vmrestart.PlanHost {
	for id, facts := range p.f.Hosts {
		readsStore := len(facts.Stores) > 0 && !facts.readsNoStore() && !slices.Contains(failed, id)
		mayReadStore := p.f.rejoins(id, p.m.in.Self, failed) // Only the next master will get its report.
		if readsStore || mayReadStore {
			return hosts
		}
	}
	hosts = slices.Clone(hosts)
	for i, candidate := range hosts {
		if view := p.m.in.Hosts[candidate.ID]; view.Verdict == haven.VerdictStorageLost {
			view.Verdict, view.Quarantine = haven.VerdictUnknown, ""
			hosts[i].Refuses = whyRefusesVMs(p.s, p.s.Hosts[candidate.ID], view)
		}
	}
	return hosts
}

// wavePhase returns a VM's part in the start order after the failure of these hosts.
func (p *Predictor) wavePhase(vm *ledger.VM, failed []haven.HostID) vmrestart.WavePhase {
	down := vm.Phase == ledger.PhaseFreed || slices.Contains(failed, vm.Owner)
	switch {
	case vm.Desired != ledger.DesiredRunning, vm.Unprotected:
		return vmrestart.WaveAbsent
	case down && (StaysOffAfterFailure(p.s, vm) || vm.GaveUp != nil): // Haven would not restart it.
		return vmrestart.WaveAbsent
	case down:
		return vmrestart.WaveQueued
	case !p.m.in.Hosts[vm.Owner].Connected: // Nobody reports it ready, so others wait for their timeout.
		return vmrestart.WaveQueued
	case vm.Phase == ledger.PhaseOrdered, p.m.restarts.isRunning(p.s, vm):
		return vmrestart.WaveRunning
	default:
		return vmrestart.WaveQueued
	}
}

// membersFreedLater returns the VMs that are freed before another member of their strict affinity groups. The value is
// the member that is freed last. A VM ties its groups to the failed host until it is freed, and no longer, even if a
// hold then keeps it down; see hostAllocations.
func (p *Predictor) membersFreedLater(down []vmrestart.Placement, delays map[haven.VMID]Delay) map[haven.VMID]haven.VMID {
	if len(delays) == 0 {
		return nil
	}
	groups, last := map[haven.VMID][]vmrestart.PlanGroup{}, map[vmrestart.PlanGroup]haven.VMID{}
	for _, at := range down {
		if vm := p.s.VMs[at.VM]; vm != nil {
			groups[at.VM] = keptTogether(p.s, vm)
		}
		for _, g := range groups[at.VM] {
			if delays[at.VM].Stage > delays[last[g]].Stage {
				last[g] = at.VM
			}
		}
	}
	tiedBy := map[haven.VMID]haven.VMID{}
	for id := range groups {
		latest := delays[id].Stage
		for _, g := range groups[id] {
			if stage := delays[last[g]].Stage; stage > latest {
				tiedBy[id], latest = last[g], stage
			}
		}
	}
	return tiedBy
}

// maxRounds bounds the plans for one stage. The rest of a longer start order is planned at once.
const maxRounds = 8

// startWait says that a VM starts after another one that is down.
type startWait struct{ vm, on haven.VMID }

// startWaits returns the start_after dependencies on VMs that are down.
func startWaits(now time.Time, vms []vmrestart.WaveVM) (waits []startWait) {
	if !slices.ContainsFunc(vms, func(w vmrestart.WaveVM) bool { return w.Phase == vmrestart.WaveQueued && len(w.After) > 0 }) {
		return nil
	}
	vms = slices.Clone(vms)
	down := map[haven.VMID]bool{}
	for i, w := range vms {
		vms[i].Queued, down[w.ID] = now, w.Phase == vmrestart.WaveQueued
	}
	for _, turn := range vmrestart.Waves(now, vms) {
		for _, wait := range turn.Waits {
			if down[wait.On] {
				waits = append(waits, startWait{turn.VM, wait.On})
			}
		}
	}
	return waits
}

// startRounds returns, for each VM that waits, the length of the longest chain of VMs that must start before it. Such a
// VM is placed only when its wait ends, so VMs of earlier rounds get the free memory first.
func startRounds(waits []startWait) map[haven.VMID]int {
	rounds := map[haven.VMID]int{}
	for range maxRounds {
		for _, w := range waits {
			rounds[w.vm] = min(maxRounds-1, max(rounds[w.vm], rounds[w.on]+1))
		}
	}
	return rounds
}

// awaitedProofs computes Forecast.AwaitsProofFor. tiedBy is the result of membersFreedLater.
func awaitedProofs(waits []startWait, tiedBy map[haven.VMID]haven.VMID, delays map[haven.VMID]Delay) map[haven.VMID]haven.VMID {
	awaited := map[haven.VMID]haven.VMID{}
	for id, member := range tiedBy {
		if delays[member].Stage == FreedByLaterProof {
			awaited[id] = member
		}
	}
	for range maxRounds {
		for _, w := range waits {
			switch {
			case delays[w.vm].Stage != FreedByFirstProof:
			case delays[w.on].Stage == FreedByLaterProof:
				awaited[w.vm] = w.on
			case awaited[w.on] != "":
				awaited[w.vm] = awaited[w.on]
			}
		}
	}
	return awaited
}

// placeInTurns plans again, and overwrites placed with the result. It groups the VMs by turnOf and plans one group
// at a time, in ascending order, so that each group gets only the capacity that earlier ones have left.
func (o PlanningInput) placeInTurns(placed []vmrestart.Placement, failed []haven.HostID, turnOf func(haven.VMID) int) {
	hosts, answers := slices.Clone(o.Hosts), map[haven.VMID]vmrestart.Placement{}
	running := slices.DeleteFunc(slices.Clone(o.VMs), func(vm vmrestart.PlanVM) bool { return slices.Contains(failed, vm.Last) })
	turns := map[int][]vmrestart.PlanVM{}
	for _, vm := range o.VMs {
		if slices.Contains(failed, vm.Last) {
			turns[turnOf(vm.ID)] = append(turns[turnOf(vm.ID)], vm)
		}
	}
	for _, turn := range slices.Sorted(maps.Keys(turns)) {
		down := turns[turn]
		for _, at := range vmrestart.PlanFailure(hosts, slices.Concat(running, down), o.Limits, failed) {
			answers[at.VM] = at
		}
		for _, vm := range down {
			if i := slices.IndexFunc(hosts, func(h vmrestart.PlanHost) bool { return h.ID == answers[vm.ID].Host }); i >= 0 {
				h := &hosts[i]
				h.TakeMemory(&vm)
				h.VCPUs += vm.VCPUs
				h.Running++
				vm.Last = h.ID
				running = append(running, vm)
			}
		}
	}
	for i := range placed {
		placed[i] = answers[placed[i].VM]
	}
}
