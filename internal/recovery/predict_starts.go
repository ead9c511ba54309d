package recovery

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// askAboutAnyVM finds the hosts that would delay the start of any VM, and sets p.silent and p.dark. Before a real
// start, the other hosts must confirm that they do not have the VM. This runs the same check for a blank VM, with
// each host's latest report as its answer. Hosts that report a complete list of VMs would always answer, so they
// are skipped.
func (p *Predictor) askAboutAnyVM() {
	ic := p.m.inventories
	ic.survey.done = true
	for _, id := range p.s.HostIDs() {
		if vms, known := ic.unregisteredVMs(p.s, id); !known || len(vms) > 0 {
			p.m.hostIDs = append(p.m.hostIDs, id)
		}
	}
	for _, id := range p.s.HostsThatMayHaveVMs() {
		view, seen := p.m.in.Hosts[id]
		inv := view.CurrentInventory()
		if !p.witnessHandsOverFor(id) && seen && !inv.Complete {
			ic.survey.hosts = append(ic.survey.hosts, id)
		}
		if dormant := p.f.Hosts[id].Dormant; dormant != nil {
			inv = *dormant
		}
		if view.Connected {
			ic.replies[id] = inventoryReply{inv: inv, queriedAt: p.m.now}
		}
	}
	p.silent, p.dark = p.awaitedBy(&ledger.VM{})
}

// witnessHandsOverFor reports whether this master is a witness that would hand its role to a host that reads the
// stores, because only the heartbeats of host id can answer for that host.
func (p *Predictor) witnessHandsOverFor(id haven.HostID) bool {
	ic, view := p.m.inventories, p.m.in.Hosts[id]
	if view.Connected || !p.m.cfg.HasStores || !ic.isWitness(p.s) {
		return false
	}
	return reportsByHeartbeat(view.Verdict) || ic.dark(p.s, id).why == waitStores
}

// awaitedBy returns an obstacle for each host whose answer a start of the VM would wait for. It also returns the
// dark hosts (see Dark) whose answer the start would do without.
func (p *Predictor) awaitedBy(vm *ledger.VM) (all Obstacles, dark []ledger.DarkHost) {
	ic := p.m.inventories
	ic.atOwner[vm.ID] = p.m.now.Add(-p.f.Detector.Silence - 2*p.m.cfg.AbsenceAge) // Heartbeats that are older than this count as stopped.
	answers := ic.presenceOf(p.s, vm)
	for i, id := range slices.Concat(answers.unanswered, answers.pending) {
		o := obstacle(id, haven.HoldMaybeElsewhere, "")
		if view := p.m.in.Hosts[id]; view.Connected {
			o.Fault, o.Hold.Detail = FaultLibvirt, view.CurrentInventory().Why
		}
		o.Pending = i >= len(answers.unanswered)
		all = append(all, o)
	}
	return all, answers.dark
}

// Dark reports whether a host shows no sign of life, so that only its own VMs wait for it.
func (p *Predictor) Dark(host haven.HostID) bool {
	return slices.ContainsFunc(p.dark, func(d ledger.DarkHost) bool { return d.Host == host })
}

// AgentStopped reports whether a host's agent was stopped on purpose, so that its silence shows nothing.
func (p *Predictor) AgentStopped(host haven.HostID) bool {
	return p.m.in.Hosts[host].Verdict == haven.VerdictStopped
}

// maxAwaited bounds the hosts that one prediction names. After a power cut, hundreds may be silent.
const maxAwaited = 8

func (f *failure) ofSurvivors(all Obstacles) (some Obstacles) {
	for i := 0; i < len(all) && len(some) < maxAwaited; i++ {
		if f.staysAway(all[i].Host) {
			some = append(some, all[i])
		}
	}
	return f.markUncertain(some)
}

// startObstacles returns what would hold every VM of the host after its proof.
func (f *failure) startObstacles(p *Prediction) (all Obstacles) {
	if f.s.BlockedByDisarm("") {
		all = append(all, Obstacle{Hold: disarmedHold(f.s)})
	}
	// A restored ledger does not wait for a host that is proved off.
	awaitsHost := p.Off.Obstacles.Clear() == haven.No || slices.ContainsFunc(f.unreported, f.staysAway)
	if f.restored.Reason != "" && awaitsHost {
		all = append(all, Obstacle{Hold: f.restored})
	}
	if f.s.WouldHoldForMaintenance(f.h, p.First.Proof) {
		all = append(all, Obstacle{Host: f.h.ID, Hold: maintenanceHold(f.h)})
	}
	return slices.Concat(all, f.ofSurvivors(f.silent), f.silencedByElection())
}

// silencedByElection returns an obstacle for each hypervisor that would stop listing its VMs if the master fails. A voter
// that cannot store the new term exits, and its helper can answer for it only through a store.
func (f *failure) silencedByElection() (all Obstacles) {
	if f.survives(f.m.in.Self) {
		return nil
	}
	for _, id := range f.f.Voters {
		h, facts := f.s.Hosts[id], f.f.Hosts[id]
		hasNoStore := len(facts.Stores) == 0 || facts.readsNoStore()
		isHypervisor := h != nil && h.Role != haven.RoleWitness
		if isHypervisor && f.survives(id) && facts.DataDiskFull && hasNoStore {
			all = append(all, Obstacle{Host: id, Hold: haven.Hold{Reason: haven.HoldMaybeElsewhere}, Fault: FaultDataDiskFull})
		}
	}
	return all
}

// askAboutEachVM adds to p the obstacles that apply only to individual VMs: an interrupted migration, a silent
// host that might have that VM, or a change of its disks.
func (f *failure) askAboutEachVM(p *Prediction) {
	vms, someUnknown := f.vms[f.h.ID], len(f.m.hostIDs)+len(f.m.inventories.survey.hosts) > 0
	if !someUnknown && !slices.ContainsFunc(vms, migrationInterrupted) && !slices.ContainsFunc(vms, f.disksUnsure) {
		return
	}
	p.awaited = map[haven.VMID]Obstacles{}
	slices.SortFunc(vms, func(a, b *ledger.VM) int { return cmp.Compare(a.ID, b.ID) })
	for _, vm := range vms {
		switch {
		case StaysOffAfterFailure(f.s, vm):
			continue
		case migrationInterrupted(vm):
			p.awaited[vm.ID] = Obstacles{obstacle(f.h.ID, haven.HoldPaused, vm.Name)}
		case someUnknown:
			all, _ := f.awaitedBy(vm)
			p.awaited[vm.ID] = f.ofSurvivors(all)
		}
		if f.disksUnsure(vm) {
			fault := FaultBlockCopy
			if f.disksUnreported(vm) {
				fault = FaultDisksChanged
			}
			open := Obstacle{Host: f.h.ID, Hold: haven.Hold{Reason: haven.HoldOutdated, Detail: vm.Name}, Fault: fault, Pending: true}
			p.awaited[vm.ID] = append(p.awaited[vm.ID], open)
		}
		p.Obstacles = append(p.Obstacles, p.awaited[vm.ID]...)
	}
}

// disksUnsure reports whether a VM's current disks would have to be found after the failure, which may not succeed.
func (f *failure) disksUnsure(vm *ledger.VM) bool {
	return f.disksUnreported(vm) || vm.Revision.Seen.Copying
}

// disksUnreported reports whether only heartbeats have shown that a VM's disks changed.
func (f *failure) disksUnreported(vm *ledger.VM) bool {
	return vm.Revision.Outdated && !f.m.in.Hosts[vm.Owner].Connected
}

// migrationInterrupted reports whether a migration by hand has left a VM paused. If its host fails, it is
// not restarted; see giveUpIfOutside.
func migrationInterrupted(vm *ledger.VM) bool {
	return vm.Hold.Reason == haven.HoldPaused && vm.MigratesByHand() && vm.AttemptsResetEpoch < vm.Epoch
}
