package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// holdPatience is how long a hold that often ends by itself may last before an operator is called.
const holdPatience = 10 * time.Second

// vmIntervention returns an intervention and true if a held VM waits for an operator. silent is the result of
// silentHost. The advice is the standard one for the hold, unless a more specific one applies.
func (al *alerter) vmIntervention(s *ledger.State, vm *ledger.VM, silent haven.HostID) (Intervention, bool) {
	iv, ok := Intervention{}, false
	switch {
	case vm.Hold.Writer != "":
		iv, ok = writerIntervention(vm.Hold, al.ambiguousHold(s, vm, vm.Hold)), true
	case vm.Hold.Reason == haven.HoldRunsTwice:
		iv, ok = Intervention{Host: vm.Owner, Why: "It runs on two hosts at once, which destroys its disks."}, true
	case vm.Phase == ledger.PhaseFreed:
		iv, ok = al.startIntervention(s, vm, silent)
		iv.Down = !vm.MayRunOutsideCluster()
	case vm.Phase == ledger.PhaseOwned:
		iv, ok = al.ownedIntervention(s, vm)
	}
	iv.Reason, iv.Since = vm.Hold.Reason, vm.Hold.Since
	iv.Advice = cmp.Or(iv.Advice, plain.HoldAdvice(iv.Reason, iv.Host, vm.Name))
	return iv, ok
}

// startIntervention returns the intervention for a VM that waits for a start.
func (al *alerter) startIntervention(s *ledger.State, vm *ledger.VM, silent haven.HostID) (Intervention, bool) {
	lasts := al.now.Sub(vm.Hold.Since) >= holdPatience
	from := vm.Freed.Host
	switch vm.Hold.Reason {
	case haven.HoldDisarmed:
		return Intervention{Why: "Recovery is disarmed."}, s.Disarm != nil
	case haven.HoldMaintenance: // VMs that the maintenance shut down are down on purpose.
		return Intervention{
			Host: from, Why: fmt.Sprintf("%s went off during its maintenance.", from),
		}, s.HeldForMaintenance(vm) && vm.Freed.By == ledger.FreedByProof && !s.Shutdown.Active()
	case haven.HoldNeedsOperator:
		if vm.GaveUp == nil {
			return Intervention{}, false
		}
		if vm.MayRunOutsideCluster() {
			return Intervention{
				Host: from, Incident: vm.Incident, Why: "Haven does not start it: " + vm.GaveUp.Why + ".",
				Advice: holds.RetryIfNotOutside().For(from, plain.ShellQuote(vm.Name)),
			}, true
		}
		return Intervention{
			Host: from, Incident: vm.Incident, Why: "Haven has stopped trying to start it: " + vm.GaveUp.Why + ".",
			Advice: holds.Retry().For(from, plain.ShellQuote(vm.Name)),
		}, true
	case haven.HoldOutdated:
		return Intervention{
			Host: vm.Revision.Seen.Host, Incident: vm.Incident, Why: "It may have newer disks than its recorded definition, so a start could lose data.",
		}, true
	case haven.HoldGeneration:
		for _, host := range s.AwaitedHosts() {
			return Intervention{
				Host: host, Why: fmt.Sprintf("%s has not reported since the ledger was restored.", host), Advice: holds.ReleaseHost().For(host, ""),
			}, lasts
		}
	case haven.HoldMaybeElsewhere, haven.HoldMigrating:
		if silent == "" {
			break
		}
		if al.in.Hosts[silent].Verdict == haven.VerdictShutdown {
			return Intervention{
				Host: silent, Why: fmt.Sprintf("%s shut down and has not come back.", silent), Advice: plain.HoldAdvice(haven.HoldHostShutDown, silent, ""),
			}, lasts
		}
		iv := repairHostIntervention(silent, fmt.Sprintf("%s does not report which VMs it runs, so a start elsewhere is not safe.", silent))
		if al.shouldStayOn(al.in.Hosts[silent]) {
			iv.Advice = holds.RepairRunningHost().For(silent, "")
		}
		return iv, lasts
	case haven.HoldContradiction:
		return repairHostIntervention(from, fmt.Sprintf("%s was confirmed off, but still shows activity.", from)), lasts
	case haven.HoldLeaseRevoked:
		return overdueResetIntervention(from, al.now.Sub(vm.Hold.Since))
	case haven.HoldCapacity, haven.HoldNoHost:
		return al.placementIntervention(s, vm), lasts && !al.mayBeBooting(s, s.Incidents[vm.Incident])
	}
	return Intervention{}, false
}

// shouldStayOn reports whether a host in trouble is up, so that a power-off would stop its VMs.
func (al *alerter) shouldStayOn(view HostView) bool {
	_, answers := view.Known(nil, al.now, al.cfg.DarkAfter).RecentSignOfLife(haven.EvidenceProbeTCP)
	return answers || slices.Contains([]haven.Verdict{
		haven.VerdictAgentDown, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictStorageLost, haven.VerdictUnreachable,
	}, view.Verdict)
}

// placementIntervention returns the intervention for a VM that no running host can take.
func (al *alerter) placementIntervention(s *ledger.State, vm *ledger.VM) Intervention {
	iv := Intervention{Host: vm.Freed.Host, Incident: vm.Incident, Why: "No running host is suitable."}
	if vm.Hold.Reason == haven.HoldCapacity {
		iv.Why = "No running host has enough capacity."
	}
	h := s.Hosts[iv.Host]
	poweredOff := h != nil && h.HasProof() && h.Proof.Kind == haven.ProofPowerOff
	if poweredOff && al.cfg.Hosts[h.ID].HasFenceDevice {
		iv.Advice = holds.PowerOn().For(h.ID, "")
	}
	return iv
}

// mayBeBooting reports whether Haven power-cycles the host of an incident, which may still be booting.
func (al *alerter) mayBeBooting(s *ledger.State, in *ledger.Incident) bool {
	return in != nil && PowersOn(s, in, al.cfg.action(in.Host)) && al.now.Sub(in.Proof.At) < haven.MaxBootDuration
}

// ownedIntervention returns the intervention for a VM that is still on its host.
func (al *alerter) ownedIntervention(s *ledger.State, vm *ledger.VM) (Intervention, bool) {
	iv := Intervention{Host: vm.Owner, Down: true}
	untreated := remediationFor(s, vm, vm.Hold.Reason) == ""
	lasts := al.now.Sub(vm.Hold.Since) >= holdPatience
	switch vm.Hold.Reason {
	case haven.HoldHostShutDown, haven.HoldMaybeElsewhere: // Old versions stored HoldMaybeElsewhere for this case.
		return al.strandedIntervention(s, vm), !al.in.Hosts[vm.Owner].Connected
	case haven.HoldIOError:
		iv.Why = "It is paused after a disk I/O error."
		info, _ := al.in.Hosts[vm.Owner].LastInventory().Find(vm.ID)
		needsSpace := info.FullDisk != "" || al.in.Hosts[vm.Owner].SpaceShortages.leaveNoRoomFor(vm, info)
		if info.FullDisk != "" {
			iv.Why, iv.Advice = fmt.Sprintf("It is paused because the storage of %s is full.", info.FullDisk), plain.StateAdvice(info, vm.Owner)
		}
		return iv, untreated || needsSpace
	case haven.HoldGuestHung:
		iv.Advice = plain.HoldAdvice(haven.HoldGuestHung, vm.Owner, vm.Name)
		iv.Why = "Its guest hangs."
		if info, _ := al.in.Hosts[vm.Owner].LastInventory().Find(vm.ID); info.State == haven.VMPaused {
			iv.Advice.Command += " && virsh resume " + vmArgument(vm.Name)
		}
		return iv, untreated
	case haven.HoldRest:
		iv.Down, iv.Why = false, fmt.Sprintf("A migration left an outdated, paused copy on %s. Never resume that copy.", vm.Owner)
		return iv, true
	case haven.HoldPaused, haven.HoldNeedsOperator, haven.HoldMigrating, haven.HoldStoppedRunning:
		// These have several causes, and the right command depends on what the operator finds.
		return Intervention{
			Host: vm.Owner, Down: vm.Hold.Reason == haven.HoldPaused, Why: fmt.Sprintf("It is held on %s: %s.", vm.Owner, vm.Hold.Detail),
		}, lasts
	}
	return Intervention{}, false
}

// silentHost returns a hypervisor that might run VMs and does not report which, preferring one
// that has failed. It is empty if there is none, or if the input knows no host.
func (al *alerter) silentHost(s *ledger.State, failed map[haven.HostID]int) (silent haven.HostID) {
	// A dark host, which shows no sign of life at all, blocks the start of only a few VMs. Any other silent host is
	// the more likely cause of a wait, so it comes first.
	var lit, dark []haven.HostID
	for _, id := range s.HostIDs() {
		if d, _ := examineDark(&al.cfg, al.known(s.Hosts[id])); d != nil {
			dark = append(dark, id)
		} else {
			lit = append(lit, id)
		}
	}
	return cmp.Or(al.firstSilent(s, lit, failed), al.firstSilent(s, dark, failed))
}

func (al *alerter) firstSilent(s *ledger.State, hosts []haven.HostID, failed map[haven.HostID]int) (silent haven.HostID) {
	for _, id := range hosts {
		h := s.Hosts[id]
		if _, ok := failed[id]; ok {
			return id
		}
		view, evaluated := al.in.Hosts[id]
		switch {
		case silent != "": // The first silent host is kept, unless a failed one follows.
		case !evaluated: // The input has nothing about this host.
		case h.Role == haven.RoleWitness || h.ConfirmedOff(): // It runs no VMs.
		case !view.CurrentInventory().Complete:
			silent = id
		}
	}
	return silent
}

func repairHostIntervention(host haven.HostID, why string) Intervention {
	return Intervention{Host: host, Why: why, Advice: holds.RepairHost().For(host, "")}
}

// vmArgument quotes a VM's name for a command, so that it is not read as a flag either.
func vmArgument(name string) string {
	if strings.HasPrefix(name, "-") {
		return "-- " + plain.ShellQuote(name)
	}
	return plain.ShellQuote(name)
}
