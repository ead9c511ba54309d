package summary

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

const startAgent = "systemctl start havend"

// advice is the part of a summary that says what to do.
type advice struct {
	severity            client.Severity
	next, command, step string
	mayBoot             bool
}

func (a advice) applyTo(s client.Summary) client.Summary {
	s.Severity = a.severity
	s.Next = a.next
	s.Command = a.command
	s.Step = a.step
	s.MayBoot = a.mayBoot
	return s
}

func adviceOf(s client.Summary) advice {
	return advice{s.Severity, s.Next, s.Command, s.Step, s.MayBoot}
}

func advise(severity client.Severity, format string, args ...any) advice {
	return advice{severity: severity, next: fmt.Sprintf(format, args...)}
}

func (a advice) withCommand(format string, args ...any) advice {
	a.command = fmt.Sprintf(format, args...)
	a.step = holds.Advice{Command: a.command}.Step()
	if a.step == holds.StepInspect {
		a.step = ""
	}
	return a
}

// afterBoot marks advice that applies only once the host has had the time to boot.
func (a advice) afterBoot() advice {
	a.mayBoot = true
	return a
}

// forHold returns the advice from package holds. It never suggests confirming a host as off, because
// only a client.ActionRequired shows for which host that is safe.
func forHold(severity client.Severity, reason string, host haven.HostID, vm string) advice {
	a := plain.HoldAdvice(reason, host, vm)
	switch {
	case holds.Of(reason).EndsByItself:
		return advice{severity: client.SeverityWorking, next: a.Text}
	case a.Command == "":
		return advice{severity: severity, next: a.Text}
	case a.DeclaresOff():
		a = plain.HoldAdvice(haven.HoldMaybeElsewhere, host, vm)
	}
	return advise(severity, "%s:", a.Text).withCommand("%s", a.Command)
}

func waitFor(format string, args ...any) advice {
	return advise(client.SeverityWorking, "Nothing yet: "+format, args...)
}

// restoreMaster is the advice for anything that needs a master while there is none.
func restoreMaster() advice {
	return advise(client.SeverityWarning, "This is the last known state, and nothing goes on without a master. To see why there is none, run:").
		withCommand("haven status")
}

// forAction returns the advice for something that waits for an operator.
func (f Facts) forAction(a client.ActionRequired) advice {
	h := f.host(a.Host)
	out := advice{severity: client.SeverityCritical, next: a.Advice + ":", command: a.Command, step: a.Step}
	out.mayBoot = a.Reason == haven.HoldLeaseExpired // A kernel that boots also answers before its agent does.
	switch {
	case f.Stale:
		return restoreMaster()
	case a.Step != holds.StepConfirmOff && a.Step != holds.StepReleaseHost:
	case showsLife(h) && a.Reason == haven.HoldHostShutDown:
		return advise(client.SeverityWarning, "Do not treat %s as off: it is still shutting down, or is booting again. "+
			"If it has finished booting, read 'journalctl -u havend' there, correct the cause, and run there:", a.Host).withCommand(startAgent).afterBoot()
	case showsLife(h):
		return advise(client.SeverityCritical, "Do not treat %s as off: it shows signs of life. Check its console, and see the evidence with:", a.Host).
			withCommand("haven explain %s --verbose", a.Host)
	default:
		out.next = confirmOffWarning(h, a.Reason == haven.HoldHostShutDown || a.Step == holds.StepReleaseHost || h.Verdict == haven.VerdictShutdown)
	}
	return f.preferPlannedWorkAdvice(out, a.Host)
}

// confirmOffWarning returns the warning that precedes a command that declares a host off.
func confirmOffWarning(h client.Host, mayBoot bool) string {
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

// forVMHold returns the advice for a held VM that has no client.ActionRequired.
func (f Facts) forVMHold(hold haven.Hold, host haven.HostID, vm string) advice {
	if hold.Reason == "" {
		return waitFor("Haven is restarting the VMs.")
	}
	if u, unmounted := f.mountThatKeepsDown(vm); unmounted {
		return f.unmountedAdvice(u)
	}
	return f.preferPlannedWorkAdvice(forHold(client.SeverityWarning, hold.Reason, host, vm), host)
}

// kernelAnswers reports whether evidence is a recent answer to a TCP probe.
func kernelAnswers(e haven.Evidence) bool {
	return e.Kind == haven.EvidenceProbeTCP && e.Value == haven.Yes && e.Age < 5*time.Second
}

// forSilentHost returns the advice for an unresponsive host that has no client.ActionRequired.
func (f Facts) forSilentHost(h client.Host, verdict haven.Verdict, hold haven.Hold) advice {
	id := h.Host
	if f.hasClusterHold(haven.HoldGrace) && (hold.Reason == "" || hold.Reason == haven.HoldGrace) && h.Power.State != string(haven.PowerOn) && !showsLife(h) {
		return advise(client.SeverityWarning, "Check that %s has power. It may still be booting, so Haven waits for it until the start-up grace period ends.", id)
	}
	if a, waitsLong := f.forBootWait(h, hold); waitsLong {
		return a
	}
	switch hold.Reason {
	case haven.HoldContradiction, haven.HoldIdentity:
		return forHold(client.SeverityCritical, haven.HoldContradiction, id, "")
	case haven.HoldStorageOutage:
		if !slices.ContainsFunc(f.Unmounted, f.pausesFailover) { // Otherwise the mount's summary says what to do.
			return f.clusterHold(hold.Reason).advice
		}
	case haven.HoldMassFailure:
		return forHold(client.SeverityCritical, hold.Reason, id, "")
	case haven.HoldDumpWait, haven.HoldDump, haven.HoldDisarmed, haven.HoldObserver, haven.HoldGrace, haven.HoldAfterOutage:
		return forHold(client.SeverityWarning, hold.Reason, id, "")
	}
	switch w := h.Watchdog; {
	case h.Role == haven.RoleWitness:
		return advise(client.SeverityWarning, "Check the power, console and network of %s: the cluster is one vote short without it.", id)
	case verdict == haven.VerdictUnknown && slices.ContainsFunc(h.Evidence, kernelAnswers):
		return advice{
			severity: client.SeverityWarning, command: startAgent, mayBoot: true,
			next: fmt.Sprintf("%s answers on the network, but its agent does not. If it has finished booting, read 'journalctl -u havend' there, correct the cause, and run there:", id),
		}
	case hold.Reason == "" && awaitsLease(h):
		return forAwaitedLease(h)
	case w != nil && w.State == "waiting":
		return waitFor("the watchdog of %s resets it in about %s, and its VMs then restart.", id, plain.Duration(max(w.Left, 1000).Duration()))
	case hold.Reason != "":
		return advise(client.SeverityWarning, "Check the power and console of %s. Haven is waiting: %s.", id, plain.HoldTitle(hold.Reason))
	case verdict == haven.VerdictFailed || verdict == haven.VerdictDead:
		return waitFor("Haven is making sure that %s is off, and then restarts its VMs.", id)
	}
	return waitFor("Haven is checking whether %s has failed.", id)
}

// longWait is the longest wait for a silent host about which an operator need do nothing.
const longWait = 2 * time.Minute

// forBootWait returns the advice for a silent host whose VMs wait long, only because it may be booting. Haven cannot tell
// a slow boot from a hang, but an operator can.
func (f Facts) forBootWait(h client.Host, hold haven.Hold) (a advice, waitsLong bool) {
	wait := f.BootWaits[h.Host]
	if w := h.Watchdog; w != nil && w.State == "waiting" {
		wait = min(wait, w.Left.Duration())
	}
	otherHold := hold.Reason != "" && hold.Reason != haven.HoldAfterOutage
	if wait <= longWait || otherHold || showsLife(h) {
		return a, false
	}
	if vms, _ := f.vmsOn(h.Host); len(vms) == 0 {
		return a, false
	}
	look := fmt.Sprintf("Look at the console of %s. It may be booting, so its VMs wait for about %s.", h.Host, plain.Duration(wait.Round(time.Minute)))
	if h.Power.State != string(haven.PowerOn) || h.WrongDevice != "" {
		return advise(client.SeverityWarning, "%s If it hangs or is off, boot it.", look), true
	}
	return advise(client.SeverityWarning, "%s If it hangs, power it off, and they restart at once:", look).
		withCommand("haven fence off %s", h.Host), true
}

// forDeadHost returns the advice for a host that is confirmed off and has no waiting VMs.
func (f Facts) forDeadHost(h client.Host, proof haven.ProofKind) advice {
	id := h.Host
	switch {
	case proofContradicted(h) && proof == haven.ProofPowerOff:
		return advise(client.SeverityCritical, "Switch %s off by hand now: it shows signs of life, so its VMs may be running twice. "+
			"Its fence device may belong to another host.", id)
	case proofContradicted(h):
		return advise(client.SeverityCritical, "Reset %s or switch it off now: it shows signs of life, so its VMs may be running twice.", id)
	case cutOffByLease(h):
		return advise(client.SeverityWarning, "Check the power and network of %s. It is cut off from its storage, and resets itself if it returns without a reboot.", id)
	case MayStillRun(h):
		return advise(client.SeverityWarning, "%s is cut off from its storage, but may still be running. Power-cycle it; it rejoins by itself.", id)
	case proof == haven.ProofDevice: // 'haven fence on' is refused after it.
	case h.WrongDevice != "":
	case h.Power.State == string(haven.PowerOff):
		return advise(client.SeverityWarning, "Find out why %s went down. To power it on and let it rejoin, run:", id).
			withCommand(`haven fence on %s`, id)
	case OnAgain(h):
		return advise(client.SeverityWarning, "%s has not rejoined yet. If it is not back after a boot, check its console and havend there.", id).afterBoot()
	}
	return advise(client.SeverityWarning, "Repair %s and boot it; it rejoins by itself.", id)
}
