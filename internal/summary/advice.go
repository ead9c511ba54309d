package summary

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// The steps of client.ActionRequired that need care.
const (
	stepConfirmOff  = "confirm-off"
	stepReleaseHost = "release-host"
	stepPowerOn     = "power-on"
)

// advice is the last third of a summary.
type advice struct {
	severity            client.Severity
	next, command, step string
}

func (a advice) into(s client.Summary) client.Summary {
	s.Severity, s.Next, s.Command, s.Step = a.severity, a.next, a.command, a.step
	return s
}

func advise(severity client.Severity, format string, args ...any) advice {
	return advice{severity: severity, next: fmt.Sprintf(format, args...)}
}

func (a advice) run(format string, args ...any) advice {
	a.command = fmt.Sprintf(format, args...)
	return a
}

func waitFor(format string, args ...any) advice {
	return advise(client.SeverityWorking, "Nothing yet: "+format, args...)
}

// restoreMaster is the advice for anything that needs a master while there is none.
func restoreMaster() advice {
	return advise(client.SeverityWarning, "This is the last known state, and nothing goes on without a master. To see why there is none, run:").
		run("haven status")
}

// forAction returns the advice for something that waits for an operator.
func (f Facts) forAction(a client.ActionRequired) advice {
	h := f.host(a.Host)
	out := advice{severity: client.SeverityCritical, next: a.Advice + ":", command: a.Command, step: a.Step}
	switch {
	case f.Stale:
		return restoreMaster()
	case a.Step == stepPowerOn:
		out.next = fmt.Sprintf("Make room on another host ('haven vms' shows what each one lacks), or check that %s is fit to run and power it on:", a.Host)
	case a.Command == "haven explain "+string(a.Host): // That alone would show this summary again.
		out.command += " --verbose"
	case a.Step != stepConfirmOff && a.Step != stepReleaseHost:
	case showsLife(h) && a.Reason == haven.HoldHostShutDown:
		return advise(client.SeverityWarning, "Do not treat %s as off: it is still shutting down, or is booting again. In a minute, run:", a.Host).
			run("haven status")
	case showsLife(h):
		return advise(client.SeverityCritical, "Do not treat %s as off: it shows signs of life. Check its console, and see the evidence with:", a.Host).
			run("haven explain %s --verbose", a.Host)
	default:
		out.next = checkOff(h, a.Reason == haven.HoldHostShutDown || a.Step == stepReleaseHost || h.Verdict == haven.VerdictShutdown)
	}
	return out
}

// checkOff leads up to a command that declares a host off.
func checkOff(h client.Host, mayBoot bool) string {
	const risk = "confirming a running host corrupts its VMs' disks. Then run:"
	switch {
	case mayBoot && h.Power.State == string(haven.PowerOn):
		return fmt.Sprintf("%s has power and may be booting, so wait for it. To go on without it, switch it off and check that it is off: %s", h.Host, risk)
	case h.Power.State == string(haven.PowerOn):
		return fmt.Sprintf("%s still has power. Switch it off and check that it is off: %s", h.Host, risk)
	case mayBoot:
		return fmt.Sprintf("Boot %s. To go on without it, check that it is off: %s", h.Host, risk)
	}
	return fmt.Sprintf("Check that %s is really off, or unplug it: %s", h.Host, risk)
}

// forVMHold returns the advice for a held VM about which no operator has been called.
func (f Facts) forVMHold(hold haven.Hold, host haven.HostID, vm string) advice {
	switch hold.Reason {
	case "":
		return waitFor("Haven is restarting the VMs.")
	case haven.HoldStartAfter:
		return waitFor("Haven starts the VMs in the order that their policies ask for.")
	case haven.HoldGrace:
		return waitFor("the cluster has just started, and Haven goes on by itself.")
	case haven.HoldLocked, haven.HoldStartFailed, haven.HoldPlatform:
		return advise(client.SeverityWarning, "Haven keeps trying. If this lasts, fix the cause that this shows:").run("haven vms")
	case haven.HoldCapacity, haven.HoldNoHost:
		return advise(client.SeverityWarning, "Make room on another host, or bring one back. To see what each host lacks, run:").run("haven vms")
	case haven.HoldMaybeElsewhere, haven.HoldMigrating, haven.HoldOrderUnknown, haven.HoldStoppedRunning, haven.HoldGeneration,
		haven.HoldHostShutDown, haven.HoldNotCovered:
		// A confirmation can end these, but only an action says for which host that is safe.
		return advise(client.SeverityWarning, "Haven waits until a start is safe. If this lasts, repair the host that this names:").run("haven vms")
	case haven.HoldMaintenance:
		return advise(client.SeverityWarning, "When the work on %s is done, run:", host).run("haven maintenance off %s", host)
	case haven.HoldActionNone:
		return advise(client.SeverityWarning, "Haven is configured not to restart %s. Start it yourself if it should run.", vm)
	case haven.HoldDisarmed:
		return rearm()
	case haven.HoldIOError, haven.HoldGuestHung, haven.HoldPaused, haven.HoldRest, haven.HoldRunsTwice:
		return advise(client.SeverityWarning, "%s", plain.HoldAdvice(hold.Reason, host, vm))
	}
	return advise(client.SeverityWarning, "To see what %s waits for, run:", vm).run("haven vms %s", plain.ShellWord(vm))
}

func rearm() advice {
	a := advise(client.SeverityWarning, "When the reason for disarming is gone, run:").run("haven arm")
	a.step = "arm"
	return a
}

// forSilentHost returns the advice for a silent host about which no operator has been called.
func (f Facts) forSilentHost(h client.Host, verdict haven.Verdict, hold haven.Hold) advice {
	id := h.Host
	switch hold.Reason {
	case haven.HoldContradiction, haven.HoldIdentity:
		return advise(client.SeverityCritical, "Assume that %s is running. Its fence device may belong to another host; check its address with:", id).
			run("haven fence status %s", id)
	case haven.HoldDumpWait:
		return waitFor("Haven gives the crash kernel of %s time to report before it powers the host off.", id)
	case haven.HoldDump:
		return advise(client.SeverityWarning, "Wait until %s has written its crash dump and rebooted. To give up the dump, run:", id).
			run(`haven fence off %s --reason "why"`, id)
	case haven.HoldDisarmed:
		return rearm()
	case haven.HoldStorageOutage, haven.HoldMassFailure, haven.HoldObserver:
		return clusterHold(hold.Reason).advice
	case haven.HoldGrace:
		return waitFor("the cluster has just started, and no host is fenced until the start-up grace period ends.")
	}
	switch w := h.Watchdog; {
	case h.Role == haven.RoleWitness:
		return advise(client.SeverityWarning, "Check the power, console and network of %s: the cluster is one vote short without it.", id)
	case w != nil && w.State == "waiting":
		return waitFor("the watchdog of %s resets it in about %s, and its VMs then restart.", id, plain.Duration(max(w.Left, 1000).Duration()))
	case hold.Reason != "":
		return advise(client.SeverityWarning, "Check the power and console of %s. Haven is waiting: %s.", id, plain.HoldTitle(hold.Reason))
	case verdict == haven.VerdictFailed || verdict == haven.VerdictDead:
		return waitFor("Haven is making sure that %s is off, and then restarts its VMs.", id)
	}
	return waitFor("Haven is checking whether %s has failed.", id)
}

// forDeadHost returns the advice for a host that is proved down and whose VMs wait for nothing.
func (f Facts) forDeadHost(h client.Host, proof haven.ProofKind) advice {
	id := h.Host
	switch {
	case contradicted(h) && proof == haven.ProofPowerOff:
		return advise(client.SeverityCritical, "Switch %s off by hand now: it shows signs of life, so its VMs may be running twice. "+
			"Its fence device may belong to another host.", id)
	case contradicted(h):
		return advise(client.SeverityCritical, "Reset %s or switch it off now: it shows signs of life, so its VMs may be running twice.", id)
	case MayStillRun(h):
		return advise(client.SeverityWarning, "%s is cut off from its storage, but may still be running. Power-cycle it; it rejoins by itself.", id)
	case proof == haven.ProofDevice: // 'haven fence on' is refused after it.
	case h.Power.State == string(haven.PowerOff):
		return advise(client.SeverityWarning, "Find out why %s went down. To power it on and let it rejoin, run:", id).
			run(`haven fence on %s --reason "why"`, id)
	case h.Power.State == string(haven.PowerOn) || proof == haven.ProofReboot || proof == haven.ProofKdump:
		return advise(client.SeverityWarning, "%s has not rejoined yet. If it is not back after a boot, check its console and havend there.", id)
	}
	return advise(client.SeverityWarning, "Repair %s and boot it; it rejoins by itself.", id)
}

func release(id haven.HostID) advice {
	return advise(client.SeverityWarning, "%s gets no VMs until you release it. Find out why it failed, then run:", id).
		run(`haven fence release %s --reason "what you found"`, id)
}
