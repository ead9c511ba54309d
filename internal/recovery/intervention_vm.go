package recovery

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// holdPatience is how long a hold that often ends by itself may last before an operator is called.
const holdPatience = 10 * time.Second

// vmIntervention reports whether a held VM waits for an operator. Silent is the host whose
// answer VMs wait for, if there is one.
func (al *alerter) vmIntervention(s *ledger.State, vm *ledger.VM, silent haven.HostID) (Intervention, bool) {
	iv, ok := Intervention{}, false
	switch {
	case vm.Hold.Writer != "":
		iv, ok = writerIntervention(vm.Hold), true
	case vm.Hold.Reason == haven.HoldRunsTwice:
		iv, ok = virsh(vm, "destroy"), true
		iv.Down, iv.Why, iv.Advice = false, "It runs on two hosts at once, which destroys its disks.", "On the host with the wrong copy, run"
	case vm.Phase == ledger.PhaseFreed:
		iv, ok = al.startIntervention(s, vm, silent)
		iv.Down = true
	case vm.Phase == ledger.PhaseOwned:
		iv, ok = al.ownedIntervention(s, vm)
	}
	iv.Reason, iv.Since = vm.Hold.Reason, vm.Hold.Since
	return iv, ok
}

// startIntervention is for a VM that no host has.
func (al *alerter) startIntervention(s *ledger.State, vm *ledger.VM, silent haven.HostID) (Intervention, bool) {
	lasts := al.now.Sub(vm.Hold.Since) >= holdPatience
	from := vm.Freed.Host
	switch vm.Hold.Reason {
	case haven.HoldDisarmed:
		return Intervention{Why: "Recovery is disarmed.", Step: StepArm, Advice: "To let recovery go on, run", Command: "haven arm"}, s.Disarm != nil
	case haven.HoldMaintenance: // VMs that the maintenance shut down are down on purpose.
		return Intervention{
			Host: from, Why: fmt.Sprintf("%s went off during its maintenance.", from),
			Step: StepEndMaintenance, Advice: "To restart its VMs on other hosts, run", Command: "haven maintenance off " + string(from),
		}, s.Kept(vm) && vm.Freed.By == ledger.FreedByProof
	case haven.HoldNeedsOperator:
		if vm.GaveUp == nil {
			return Intervention{}, false
		}
		return Intervention{
			Host: from, Incident: vm.Incident, Why: "Haven has stopped trying to start it: " + vm.GaveUp.Why + ".",
			Step: StepRetry, Advice: "Fix the cause, then run", Command: "haven vm retry " + shellWord(vm.Name),
		}, true
	case haven.HoldOutdated:
		return Intervention{
			Host: vm.Revision.Seen.Host, Incident: vm.Incident, Why: "It may have newer disks than its recorded definition, so a start could lose data.",
			Step: StepInspect, Advice: "To see how to go on, run", Command: "haven vms " + shellWord(vm.Name),
		}, true
	case haven.HoldGeneration:
		for _, host := range s.AwaitedHosts() {
			return Intervention{
				Host: host, Why: fmt.Sprintf("%s has not reported since the ledger was restored.", host), Step: StepReleaseHost,
				Advice: fmt.Sprintf("Start %s, or make sure that it is off and run", host), Command: fmt.Sprintf("haven host release %s --by NAME", host),
			}, lasts
		}
	case haven.HoldMaybeElsewhere, haven.HoldMigrating:
		if silent == "" {
			break
		}
		if al.in.Hosts[silent].Verdict == haven.VerdictShutdown {
			return shutDownUnproved(silent), lasts
		}
		return inspect(silent, fmt.Sprintf("%s does not report which VMs it runs, so a start elsewhere is not safe.", silent)), lasts
	case haven.HoldContradiction:
		return inspect(from, fmt.Sprintf("%s was confirmed off, but still shows activity.", from)), lasts
	case haven.HoldCapacity, haven.HoldNoHost:
		return al.placementIntervention(s, vm), lasts && !al.mayBeBooting(s.Hosts[from])
	}
	return Intervention{}, false
}

// placementIntervention is for a VM that no running host can take.
func (al *alerter) placementIntervention(s *ledger.State, vm *ledger.VM) Intervention {
	iv := Intervention{Host: vm.Freed.Host, Incident: vm.Incident, Why: "No running host is suitable.", Step: StepInspect, Advice: "To see what each host lacks, run", Command: "haven vms"}
	if vm.Hold.Reason == haven.HoldCapacity {
		iv.Why = "No running host has enough capacity."
	}
	if h := s.Hosts[iv.Host]; h != nil && h.ProvedDead() && h.Proof.Kind == haven.ProofPowerOff && al.cfg.Devices[h.ID] {
		iv.Step, iv.Advice = StepPowerOn, fmt.Sprintf("See 'haven vms' for details. To bring %s back, run", h.ID)
		iv.Command = fmt.Sprintf(`haven fence on %s --reason "why"`, h.ID)
	}
	return iv
}

// bootPatience is how long a host may take to boot. A server with much memory takes minutes.
const bootPatience = 15 * time.Minute

// mayBeBooting reports whether Haven has power-cycled a host that may still be booting.
func (al *alerter) mayBeBooting(h *ledger.Host) bool {
	return h != nil && h.ProvedDead() && h.Proof.Kind == haven.ProofPowerOff && al.cfg.action(h.ID) == haven.ActionReboot && al.now.Sub(h.Proof.At) < bootPatience
}

// ownedIntervention is for a VM that is still on its host.
func (al *alerter) ownedIntervention(s *ledger.State, vm *ledger.VM) (Intervention, bool) {
	iv := virsh(vm, "resume")
	untreated := remedyFor(s, vm, vm.Hold.Reason) == ""
	lasts := al.now.Sub(vm.Hold.Since) >= holdPatience
	switch vm.Hold.Reason {
	case haven.HoldHostShutDown, haven.HoldMaybeElsewhere: // An older master sets the latter.
		return al.strandedIntervention(s, vm), !al.in.Hosts[vm.Owner].Connected
	case haven.HoldIOError:
		iv.Why, iv.Advice = "It is paused after a disk I/O error.", fmt.Sprintf("Repair the storage, then run on %s", vm.Owner)
		return iv, untreated
	case haven.HoldGuestHung:
		iv = virsh(vm, "reset")
		iv.Why = "Its guest hangs."
		if info, _ := al.in.Hosts[vm.Owner].Inventory.Find(vm.ID); info.State == haven.VMPaused {
			iv.Command += " && virsh resume " + shellWord(vm.Name)
		}
		return iv, untreated
	case haven.HoldRest:
		iv = virsh(vm, "destroy")
		iv.Down, iv.Why = false, fmt.Sprintf("A migration left an outdated, paused copy on %s. Never resume that copy.", vm.Owner)
		return iv, true
	case haven.HoldPaused, haven.HoldNeedsOperator, haven.HoldMigrating, haven.HoldStoppedRunning:
		// These have several causes, and the right command depends on what the operator finds.
		return Intervention{
			Host: vm.Owner, Down: vm.Hold.Reason == haven.HoldPaused, Why: fmt.Sprintf("It is held on %s: %s.", vm.Owner, vm.Hold.Detail),
			Step: StepInspect, Advice: "For details, run", Command: "haven vms " + shellWord(vm.Name),
		}, lasts
	}
	return Intervention{}, false
}

// silentHost returns a hypervisor that might run VMs and does not report which, preferring one
// that has failed. It is empty if there is none, or if the input knows no host.
func (al *alerter) silentHost(s *ledger.State, failed map[haven.HostID]int) (silent haven.HostID) {
	// A dark host holds few VMs, so any other host comes first.
	var lit, dark []haven.HostID
	for _, id := range s.HostIDs() {
		if IsDark(s, al.cfg, s.Hosts[id], al.in.Hosts[id]) {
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
		view, judged := al.in.Hosts[id]
		if silent == "" && judged && h.Role != haven.RoleWitness && !h.Over() && (!view.Connected || !view.Inventory.Complete) {
			silent = id
		}
	}
	return silent
}

func shutDownUnproved(host haven.HostID) Intervention {
	iv := confirmOff(host)
	iv.Why = fmt.Sprintf("%s shut down and has not come back.", host)
	iv.Advice = fmt.Sprintf("Power %s on, or make sure that it is off and run", host)
	return iv
}

func inspect(host haven.HostID, why string) Intervention {
	return Intervention{Host: host, Why: why, Step: StepInspect, Advice: fmt.Sprintf("Repair %s or power it off. For details, run", host), Command: "haven explain " + string(host)}
}

func virsh(vm *ledger.VM, verb string) Intervention {
	return Intervention{Host: vm.Owner, Down: true, Step: StepVirsh, Advice: fmt.Sprintf("On %s, run", vm.Owner), Command: "virsh " + verb + " " + shellWord(vm.Name)}
}

// shellWord quotes a VM's name for a command that an operator pastes into a shell.
func shellWord(name string) string {
	special := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("._-", r)
	}
	word := name
	if name == "" || strings.ContainsFunc(name, special) {
		word = "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	if strings.HasPrefix(name, "-") {
		return "-- " + word
	}
	return word
}
