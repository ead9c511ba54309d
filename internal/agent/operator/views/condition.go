package views

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/rollout"
)

// observedState returns a VM's state from the best available source: the confirmation that its host is off, the
// host's report, or the host's storage heartbeat. The status, the list of VMs and the map all use it.
func (vw *Views) observedState(s *ledger.State, vm *ledger.VM) haven.VMInfo {
	if h := s.Hosts[vm.Owner]; h != nil && vm.Phase == ledger.PhaseOwned && h.ConfirmedOff() && !h.HasProof() {
		return haven.VMInfo{State: haven.VMShutOff, Reason: client.ReasonHostOff}
	}
	paused := vm.Hold.Reason == haven.HoldIOError || vm.Hold.Reason == haven.HoldPaused || vm.Hold.Reason == haven.HoldRest
	info := vw.ReportedState(vm)
	switch {
	case paused, vm.Phase != ledger.PhaseOwned:
		return info
	case vw.isHandedOver(vm, info):
		return haven.VMInfo{State: haven.VMMigrating}
	case info.State != haven.VMUnknown, vm.OpenMigration() != nil:
		return info
	}
	return vw.stateFromHeartbeat(vm.Owner, vm.ID)
}

// isHandedOver reports whether a VM is at the end of a migration, where the two hosts' reports and the ledger change
// one after another. atOwner is its state in its owner's report. If the hand-over does not end, the VM gets a hold.
func (vw *Views) isHandedOver(vm *ledger.VM, atOwner haven.VMInfo) bool {
	m := vm.Migration
	if m == nil || vm.Hold.Reason == haven.HoldMigrating || atOwner.StateClass() == haven.ClassRuns {
		return false
	}
	target := vw.currentReport(m.To, m.ToBoot)
	switch {
	case target == nil:
		return false
	case m.Result == ledger.MoveDone: // The master has asked the target, whose report is still to come.
		return vm.Owner == m.To && vm.Desired == ledger.DesiredRunning && target.At.Before(m.EndedAt)
	case m.Result != "", vw.currentReport(m.From, m.FromBoot) == nil:
		return false
	}
	atTarget, _ := target.LastInventory.Find(vm.ID)
	return movesOver(atOwner, atTarget)
}

// movesOver reports whether the states at the two ends of an open migration are those of a regular hand-over.
func movesOver(atSource, atTarget haven.VMInfo) bool {
	switch class := atSource.StateClass(); {
	case class == haven.ClassMoving, class == haven.ClassMoved:
		return true
	case atSource.State == haven.VMShutOff && atSource.Reason == "": // The source no longer lists it.
		return true
	case atSource.State == haven.VMShutOff, atSource.State == haven.VMUnknown: // Its QEMU may still be exiting.
		return atTarget.State == haven.VMIncoming || atTarget.State == haven.VMRunning
	}
	return false
}

// currentReport returns the latest report of a host, or nil if that is old or from another boot.
func (vw *Views) currentReport(host haven.HostID, boot haven.BootID) *evidence.HostReport {
	rep := vw.d.Evidence.ReportOf(host)
	if rep == nil || rep.Boot != boot || time.Since(rep.At) > vw.d.Hosts.ConnectedTimeout() {
		return nil
	}
	return rep
}

// stateFromHeartbeat returns the state of a VM whose host does not report, from the list of VMs in the host's
// storage heartbeat. That list does not distinguish running from paused VMs, so the state is unknown if
// the VM was last reported as paused or crashed.
func (vw *Views) stateFromHeartbeat(host haven.HostID, id haven.VMID) haven.VMInfo {
	unknown := haven.VMInfo{State: haven.VMUnknown}
	known := vw.d.Detector.Known(host, nil)
	// After a pause in this agent's reads, the last heartbeat of a host that died meanwhile looks new.
	lately := time.Now().Add(-inventory.MaxAge - 3*vw.d.Config.Current().Heartbeat.StaleAfter)
	has := known.HadVM(known.ListingBoot(), id, lately).Is
	if has == haven.Unknown {
		return unknown
	}
	var last haven.VMInfo
	if rep := vw.d.Evidence.ReportOf(host); rep != nil {
		if time.Since(rep.At) <= vw.d.Hosts.ConnectedTimeout() {
			return unknown
		}
		last, _ = rep.LastInventory.Find(id)
	}
	switch {
	case has == haven.No:
		return haven.VMInfo{State: haven.VMShutOff, Reason: client.ReasonHeartbeat}
	case last.State == haven.VMPaused || last.State == haven.VMCrashed:
		return unknown
	}
	return haven.VMInfo{State: haven.VMRunning, Reason: client.ReasonHeartbeat}
}

// protectedVMs returns the protected VMs that should be running, grouped by the host on which they last
// ran.
func (r *viewBuilder) protectedVMs() map[haven.HostID][]summary.ProtectedVM {
	if r.protected != nil {
		return r.protected
	}
	r.protected = map[haven.HostID][]summary.ProtectedVM{}
	for _, vm := range r.s.VMs {
		if vm.Desired != ledger.DesiredRunning || r.s.OptedOut(vm.ID) || vm.Unprotected || recovery.KeptOff(r.s, vm) {
			continue
		}
		host := vm.Owner
		if vm.Phase != ledger.PhaseOwned {
			host = cmp.Or(vm.LastHost, host)
			if n := len(vm.Outages); n > 0 && vm.Outages[n-1].Until.IsZero() {
				host = vm.Outages[n-1].Host
			}
		}
		r.protected[host] = append(r.protected[host], summary.ProtectedVM{Name: vm.Name, Condition: r.condition(vm), Host: host, Hold: vm.Hold.Reason})
	}
	for _, vms := range r.protected {
		slices.SortFunc(vms, func(a, b summary.ProtectedVM) int { return natural.Compare(a.Name, b.Name) })
	}
	return r.protected
}

func (r *viewBuilder) condition(vm *ledger.VM) summary.VMCondition {
	switch {
	case vm.MayRunOutsideCluster():
		return summary.Unknown
	case vm.Phase == ledger.PhaseFreed && vm.Freed.By == ledger.FreedByOperator && vm.Hold.Reason == "":
		return summary.Starting
	case vm.Phase == ledger.PhaseFreed:
		return summary.Down
	case vm.Phase == ledger.PhaseOrdered && r.host(vm.Owner).Connected:
		return summary.Starting
	}
	switch r.vw.observedState(r.s, vm).State {
	case haven.VMRunning, haven.VMMigrating, haven.VMStopping, haven.VMIncoming:
		return summary.Running
	case haven.VMPaused:
		return summary.Paused
	case haven.VMShutOff, haven.VMCrashed:
		if vm.OpenMigration() != nil || vm.Hold.Reason == haven.HoldMigrating { // It may run on the target.
			return summary.Unknown
		}
		return summary.Down
	case haven.VMUnknown:
	}
	return conditionFromHost(r.host(vm.Owner))
}

// conditionFromHost returns the condition of a VM about which its host says nothing.
func conditionFromHost(h client.Host) summary.VMCondition {
	waits := slices.ContainsFunc(h.ActionRequired, func(a client.ActionRequired) bool { return a.Down && a.Incident != "" })
	switch doubtful := h.Hold.Reason == haven.HoldAfterOutage || h.Hold.Reason == haven.HoldContradiction; {
	case h.Connected, doubtful && !waits:
		return summary.Unknown
	case doubtful, h.Verdict == haven.VerdictFailed && h.Power.State == string(haven.PowerOn):
		return summary.PresumedDown
	case h.Verdict == haven.VerdictFailed, h.Verdict == haven.VerdictDead, h.Verdict == haven.VerdictShutdown:
		return summary.Down
	case waits:
		return summary.PresumedDown
	}
	return summary.Unknown
}

// ownHost returns what this agent knows without a master.
func (vw *Views) ownHost() summary.OwnHost {
	vote := vw.d.Consensus.Election.Store()
	own := summary.OwnHost{Witness: vw.d.Hypervisor == nil, StoreVotesForOther: vote.OtherLeads}
	if vote.Error != "" && !vote.Stale {
		own.FailedStore = vote.Name
	}
	if _, own.Listed = vw.d.Inventory.Running(); !own.Listed {
		return own
	}
	inventory, _, _, _ := vw.d.Inventory.Get()
	for _, vm := range inventory.VMs {
		if vm.State == haven.VMRunning || vm.State == haven.VMMigrating {
			own.Running = append(own.Running, vm.Name)
		}
	}
	slices.SortFunc(own.Running, natural.Compare)
	return own
}

// plannedWork returns the roll or cluster shutdown that is in progress. Only the master knows it.
func (vw *Views) plannedWork(s *ledger.State, now time.Time) (w summary.Work) {
	switch m := vw.d.Master.CurrentTerm(); {
	case m == nil:
	case s.Shutdown.Active():
		w.Shutdown = &summary.Shutdown{Shutdown: rollout.ViewShutdown(s.Shutdown, ""), StartsBy: rollout.StartsBy(s, now, now.Sub(m.Since))}
		if in := m.LastInput(); in != nil {
			w.Shutdown.NotReady = rollout.NotReady(s, *in)
			if s.Shutdown.AwaitsGuests() {
				w.Shutdown.Shutdown = rollout.ViewShutdown(s.Shutdown, rollout.WaitingForGuests(s, *in))
			}
		}
	case s.Rollout.Active():
		w.Roll = new(rollout.ViewRoll(s, s.Rollout, ""))
	}
	return w
}
