package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// registerWithin is how long a rebooted host may take to register before its helper's heartbeat is
// enough to prove that the previous boot ended.
const registerWithin = time.Minute

// proveByPower records that the BMC's readings prove the host off.
func (ih *incidentHandler) proveByPower(h *ledger.Host, in *ledger.Incident, view HostView) {
	if in.Step == haven.StepSuspected {
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepConfirmed, Verdict: view.Verdict})
	}
	ih.propose(ledger.ProveDead{
		ID: in.ID,
		Proof: haven.Proof{
			Kind: haven.ProofPowerOff, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now,
			Detail: view.Explanation, Evidence: view.Evidence,
		},
		Entry: ih.entry(view.Evidence, "confirmed off by its BMC, so its VMs may restart"), ManualRelease: ih.cfg.Hosts[h.ID].ManualRelease,
	})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: plain.HostIs(h.ID, haven.VerdictDead, view.Explanation)})
	ih.wake(time.Millisecond)
}

// proveWithoutDevice records a proof that needs no fence device, and reports whether there is one.
func (ih *incidentHandler) proveWithoutDevice(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) bool {
	return ih.proveByWatchdog(s, h, in, view) || ih.proveByDump(h, in, view) || ih.proveByLease(s, h, in, view)
}

// proveByWatchdog records that the host's watchdog must have reset it, unless a power-off is about to give a
// proof. The host must be silent on every path, because any activity means that the countdown is wrong.
func (ih *incidentHandler) proveByWatchdog(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) bool {
	expired := view.WatchdogProof != nil && view.WatchdogProof.Boot == h.Boot && view.WatchdogProof.Host == h.ID
	if _, proved := ih.fencing.unrecordedProof(in.ID); proved || !expired || !ih.silentEverywhere(h) {
		return false
	}
	if ih.fencing.powerOffGoesFirst(s, h, in, view) {
		return false
	}
	if in.Step == haven.StepSuspected {
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepConfirmed, Verdict: view.Verdict})
	}
	proof := *view.WatchdogProof
	ih.propose(ledger.ProveDead{ID: in.ID, Proof: proof, Entry: ih.entry(proof.Evidence, "confirmed off: %s", proof.Detail), ManualRelease: ih.cfg.Hosts[in.Host].ManualRelease})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: plain.ProofAnnouncement(proof)})
	ih.wake(time.Millisecond)
	return true
}

// silentEverywhere reports whether a host shows no activity on any path. While the cluster starts,
// the verdict "failed" is withheld to prevent a power-off, which is no reason to ignore a proof.
func (ih *incidentHandler) silentEverywhere(h *ledger.Host) bool {
	k := ih.known(h)
	if k.ShutdownOverdue && !k.Inactive() {
		return false // A host that is overdue after a shutdown can have the verdict "failed" although its kernel answers.
	}
	if k.Verdict == haven.VerdictFailed {
		return true
	}
	onlyGrace := k.Hold.Reason == "" || k.Hold.Reason == haven.HoldGrace
	withheld := ih.in.Starting && inconclusive(k.Verdict) && onlyGrace
	return withheld && k.HeartbeatsStopped() && k.Inactive()
}

// trackReboot records since when a host's heartbeats have come from a new boot whose agent has not registered. It
// also runs for hosts without an incident, because a host that announced its shutdown has none yet.
func (ih *incidentHandler) trackReboot(h *ledger.Host, view HostView) {
	rebooted := !view.Connected && !view.NameContested && !h.HasProof() && h.Unregistered(ih.known(h).ListingBoot())
	trackSince(ih.rebootedSince, h.ID, rebooted, ih.now)
	if rebooted && !ih.agentOverdue(h) && h.Maintenance == nil {
		ih.addTimer(Timer{Kind: TimerAgentStart, Host: h.ID}, registerWithin-ih.now.Sub(ih.rebootedSince[h.ID]))
	}
}

// agentOverdue reports whether the agent of a rebooted host has had its time to register.
func (ih *incidentHandler) agentOverdue(h *ledger.Host) bool {
	since, rebooted := ih.rebootedSince[h.ID]
	return rebooted && ih.now.Sub(since) >= registerWithin
}

// proveByBoot records that a host has rebooted although its agent does not start: its helper sends
// heartbeats from another boot. Otherwise its VMs would wait for a report that
// never comes (P7). The VMs that the helper lists still wait.
func (ih *incidentHandler) proveByBoot(h *ledger.Host, in *ledger.Incident, view HostView) bool {
	if !ih.agentOverdue(h) {
		return false
	}
	proof := haven.Proof{Kind: haven.ProofReboot, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now, Detail: fmt.Sprintf("its helper reports a new boot (%.8s), but its agent has not joined", ih.known(h).ListingBoot()), Evidence: view.Evidence}
	ih.propose(ledger.ProveDead{ID: in.ID, Proof: proof, Entry: ih.entry(proof.Evidence, "confirmed rebooted: %s", proof.Detail)})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: plain.ProofAnnouncement(proof) + "; check havend on it"})
	ih.wake(time.Millisecond)
	return true
}

// endOpenBoots handles a host that booted without its agent, ran VMs that were started by hand, and is now off. It
// records that those unregistered boots have ended, so that the VMs no longer wait for the host (P7).
func (ih *incidentHandler) endOpenBoots(h *ledger.Host) {
	if !h.ConfirmedOff() || !ih.in.Hosts[h.ID].Off || len(ih.inventories.startedByHand(h)) == 0 {
		return
	}
	for _, boot := range OpenBoots(ih.known(h)) {
		ih.propose(ledger.ProveOff{Unregistered: true, Proof: haven.Proof{
			Kind: haven.ProofPowerOff, Host: h.ID, Boot: boot, By: string(ih.in.Self), At: ih.now, Detail: "it ran VMs without its agent, and is now off",
		}})
	}
}

// recordShutOff records that a host that shut down is off. Its VMs stay assigned to it, but other
// VMs need not wait for its report. It is treated as a dead host only if it took down VMs that were
// to restart elsewhere.
func (ih *incidentHandler) recordShutOff(s *ledger.State, h *ledger.Host, view HostView) {
	shutDown := view.Verdict == haven.VerdictShutdown && !view.Connected
	off := view.Off || h.ConfirmedOff()
	if !shutDown || !off || h.HasProof() {
		return
	}
	if n := ih.countLeftBehind(s, h); n > 0 {
		ih.proveShutOff(s, h, view, n)
		return
	}
	if h.ConfirmedOff() {
		return
	}
	ih.propose(ledger.ProveOff{Proof: haven.Proof{
		Kind: haven.ProofPowerOff, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now,
		Detail: "it shut down, and its BMC reports power off", Evidence: view.Evidence,
	}})
}

// countLeftBehind counts the VMs of a shut-down host that were to restart elsewhere, and are not
// confirmed stopped.
func (ih *incidentHandler) countLeftBehind(s *ledger.State, h *ledger.Host) int {
	n := 0
	for _, vm := range s.VMs {
		if vm.Owner == h.ID && ih.shutdowns.restartsElsewhere(s, vm) {
			n++
		}
	}
	return n
}

// proveShutOff frees the VMs of a host that shut down, on its BMC's proof that it is off.
func (ih *incidentHandler) proveShutOff(s *ledger.State, h *ledger.Host, view HostView, vms int) {
	in := s.Incidents[h.Incident]
	why := fmt.Sprintf("it shut down with %s to restart elsewhere, and its BMC reports power off", plain.Count(vms, "VM"))
	evidence := view.Evidence
	if !view.Off { // The ledger has the proof. The BMC may have been unplugged since.
		why = fmt.Sprintf("it shut down with %s to restart elsewhere, and its BMC reported power off at %s UTC", plain.Count(vms, "VM"), h.ShutdownProof.At.UTC().Format(time.DateTime))
		evidence = h.ShutdownProof.Evidence
	}
	if !ih.shutdowns.failsOver(s, h) {
		why += fmt.Sprintf("; it did not return within %s (response.shutdown.restart_after)", plain.Duration(ih.cfg.RestartAfterShutdown))
	}
	if in == nil {
		in = &ledger.Incident{ID: ih.incidentID(s, h), Host: h.ID, Boot: h.Boot}
		ih.propose(ledger.OpenIncident{ID: in.ID, Host: h.ID, Boot: h.Boot, Verdict: view.Verdict, Entry: ih.entry(view.Evidence, "%s", why)})
	}
	ih.propose(ledger.ProveDead{
		ID:    in.ID,
		Proof: haven.Proof{Kind: haven.ProofPowerOff, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now, Detail: why, Evidence: evidence},
		Entry: ih.entry(evidence, "confirmed off: %s", why),
	})
	ih.notice(Notice{Kind: "host-proved-dead", Host: h.ID, Incident: in.ID, Text: plain.HostIs(h.ID, haven.VerdictDead, why)})
	ih.wake(time.Millisecond)
}
