package summary

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/plain"
)

// guestFault holds the texts for one reason why a guest does not work.
type guestFault struct {
	// label follows a VM's state in a list, and predicate follows its name.
	label, predicate string
	// next is the advice if the host knows no command that repairs it. %s is the host.
	next string
}

func guestFaultOf(reason gueststatus.Reason) guestFault {
	switch reason {
	case gueststatus.QEMUHangs:
		return guestFault{"QEMU hangs", "hangs", "On %s, check whether its QEMU process is stopped or waits for storage: " +
			"'ps -o pid,stat,cmd -C qemu-system-x86_64,qemu-kvm' then shows the state T or D. 'kill -CONT' resumes a stopped process."}
	case gueststatus.Resets:
		return guestFault{"keeps resetting", "keeps resetting", "Look at its console on %s, which may show a crash screen or a boot error."}
	case gueststatus.Detached:
		return guestFault{"detached", "is not attached to its network", "On %s, attach its interface to its network again, or migrate it."}
	case gueststatus.CutOff:
		return guestFault{"cut off", "is cut off", "Check the firewall, the bridge and the switch port of %s. " +
			"If its clients have merely stopped, a ping from another machine ends this alarm. " +
			"To exempt the VM, set its policy network_lost to ignore."}
	case gueststatus.SendsNone:
		return guestFault{
			"silent", "has sent nothing since its restart or migration",
			"Look at its console on %s: it may be frozen, or waiting in its firmware or boot loader.",
		}
	case gueststatus.Crashes:
		return guestFault{label: "keeps crashing", predicate: "keeps crashing"}
	case gueststatus.NetworkDown:
		return guestFault{label: "network down", predicate: "is cut off from its network"}
	case gueststatus.StorageDown:
		return guestFault{label: "storage fault", predicate: "cannot use its disks"}
	case gueststatus.GuestHung:
		return guestFault{label: "guest hangs", predicate: "is not responding"}
	}
	return guestFault{"not working", "does not work", "Look at its console on %s."} // A newer host may know more reasons.
}

// GuestLabel returns a few words for why a guest does not work, or "" without a reason.
func GuestLabel(reason gueststatus.Reason) string {
	if reason == "" {
		return ""
	}
	return guestFaultOf(reason).label
}

// guestReason returns why a VM's guest does not work, or "".
func guestReason(v client.VM) gueststatus.Reason {
	if !v.Guest.Fails() {
		return ""
	}
	return gueststatus.Reason(v.Guest.Reason)
}

func guestTitle(v client.VM) string { return v.Name + " " + guestFaultOf(guestReason(v)).predicate }

// ofGuest summarises a guest that does not work. It returns false if the guest works, or if the fault is one of its
// storage, its network or its health check, which have summaries of their own.
func (f Facts) ofGuest(v client.VM) (client.Summary, bool) {
	reason, g := guestReason(v), v.Guest
	if reason == gueststatus.Crashes {
		return f.ofCrashLoop(v), true
	}
	if !reason.SeenByHost() {
		return client.Summary{}, false
	}
	severity := client.SeverityCritical
	if reason == gueststatus.Resets {
		severity = client.SeverityWarning
	}
	a := advice{severity: severity, next: fmt.Sprintf(guestFaultOf(reason).next, v.Owner)}
	switch {
	case !g.NeedsOperator:
		a = waitFor("Haven checks whether it works on another host.")
	case g.Fix != "":
		a = advise(severity, "To repair it, run on %s:", v.Owner).withCommand("%s", g.Fix)
	}
	return a.applyTo(client.Summary{
		Of: "vm", Host: v.Owner, Title: guestTitle(v), Subject: client.TopicVMGuest.Of(string(v.VM)),
		Happened: fmt.Sprintf("%s on %s does not work: %s.", v.Name, v.Owner, g.Detail),
		Affected: fmt.Sprintf("libvirt still shows it as running. %s.", g.Response),
	}), true
}

// ofCrashLoop summarises a VM that keeps crashing. Its severity and its command stay the same while the VM goes down,
// waits and runs again on whichever host, so that the loop causes one message.
func (f Facts) ofCrashLoop(v client.VM) client.Summary {
	s := client.Summary{
		Of: "vm", Host: v.Owner, Title: guestTitle(v), Subject: client.TopicVMStops.Of(string(v.VM)),
		Happened: fmt.Sprintf("%s does not work: %s.", v.Name, v.Guest.Detail), Affected: v.Guest.Response + ".",
	}
	host, name := v.Owner, plain.ShellQuote(v.Name)
	if v.Crashes != nil {
		s.Happened += " It " + f.CrashClause(*v.Crashes) + "."
		host = v.Crashes.Host
	}
	look := fmt.Sprintf("Look for the cause on its console, and on %s in %s.", host, qemuLog(v.Name))
	if slices.ContainsFunc(f.Actions, func(a client.ActionRequired) bool { return isGivenUp(a, v) }) {
		return advise(client.SeverityCritical, "%s To try again, run:", look).withCommand("haven vm retry %s", name).applyTo(s)
	}
	return advise(client.SeverityCritical, "%s To keep it off meanwhile, run:", look).withCommand("haven vm shutdown --force %s", name).applyTo(s)
}

func qemuLog(vm string) string { return plain.ShellQuote("/var/log/libvirt/qemu/" + vm + ".log") }

// isGivenUp reports whether an action is only about a VM that Haven has stopped restarting.
func isGivenUp(a client.ActionRequired, v client.VM) bool {
	return a.Reason == haven.HoldNeedsOperator && a.Down && len(a.VMs) == 1 && a.VMs[0].VM == v.VM
}

// inCrashLoop reports whether the status has a summary of the crash loop of a VM that matches.
func (f Facts) inCrashLoop(match func(client.VM) bool) bool {
	return slices.ContainsFunc(f.FailingGuests, func(v client.VM) bool { return guestReason(v) == gueststatus.Crashes && match(v) })
}

func (f Facts) keepsCrashing(name string) bool {
	return f.inCrashLoop(func(v client.VM) bool { return v.Name == name })
}

// followsFromCrashLoops reports whether the summaries of crash loops say all that a hold does.
func (f Facts) followsFromCrashLoops(h client.Held) bool {
	return h.Hold.Reason == haven.HoldCrashes && !slices.ContainsFunc(h.VMs, func(name string) bool { return !f.keepsCrashing(name) })
}

// GuestSentence returns what the headline must add about the guests that do not work, or "". allWell is set if it
// reports no problem so far. Otherwise it has the faults of storage and networks already, or a worse problem.
func (f Facts) GuestSentence(allWell bool) string {
	var unnamed []client.VM
	for _, v := range f.FailingGuests {
		reason := guestReason(v)
		hasSentence := !allWell && (reason == gueststatus.StorageDown || reason == gueststatus.NetworkDown)
		countedAsDown := reason == gueststatus.Crashes && f.anyVM(func(vm ProtectedVM) bool { return vm.Name == v.Name && vm.Condition != Running })
		if !hasSentence && !countedAsDown {
			unnamed = append(unnamed, v)
		}
	}
	if len(unnamed) == 0 {
		return ""
	}
	if len(unnamed) == 1 {
		return guestTitle(unnamed[0]) + "."
	}
	var names []string
	for _, v := range unnamed {
		names = append(names, v.Name)
	}
	return vmClause(names, len(names), "does not work.", "do not work.")
}
