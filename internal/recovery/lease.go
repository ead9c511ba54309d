package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// A storage lease gives a proof in three steps: the master revokes the expired lease, the lock release ends the
// host's NFS sessions, and the master records the proof. See docs/dev/decisions/0044-storage-lease.md.

const (
	// leaseProbeValidFor is how long a probe of a host's addresses allows a revocation.
	leaseProbeValidFor = 3 * time.Second
	// revokeAgainAfter is when a revocation is repeated, because its time for ending the sessions is over.
	revokeAgainAfter = lockrelease.BootWindow + 10*time.Second
	// watchdogResetsWithin is how long an armed watchdog gets to reset a host on which nothing feeds it.
	watchdogResetsWithin = 90 * time.Second
)

// LeaseView is what the master sees of a host's storage lease.
type LeaseView struct {
	// Count is the countdown of the lease with this Serial. Both are zero if there is none.
	Count  fencing.TimeCount
	Serial uint64
	// SilentAt is when a probe began that none of the host's addresses answered, those towards its storage included.
	// If the latest probe was answered, AnswersAt is that address instead.
	SilentAt  time.Time
	AnswersAt string
	// WhyNot is why the host has no lease, according to its last report.
	WhyNot string
	// Unfiltered are VMs that the master's list did not name as protected when the host last acknowledged it. It is
	// set only while the host does not report.
	Unfiltered []haven.VMID
}

// counts reports whether the countdown is about the lease that the ledger has.
func (v LeaseView) counts(h *ledger.Host) bool {
	return h.Lease.Held.Exists() && v.Serial == h.Lease.Held.Serial && v.Count.Boot == h.Boot
}

func (v LeaseView) expired(h *ledger.Host) bool {
	return v.counts(h) && v.Count.State == fencing.TimeProved
}

// HoldsLease reports whether the host's storage lease would expire after a failure. A withdrawal by heartbeat is
// ignored while the agent reports, because the ledger is then more recent.
func (v HostView) HoldsLease(h *ledger.Host) bool {
	withdrawn := v.Lease.counts(h) && v.Lease.Count.Withdrawn
	return h.Lease.Held.Exists() && (v.Connected || !withdrawn)
}

// proveByLease takes a failed host's storage lease towards a proof, whatever its fence devices do meanwhile. It
// reports whether it has recorded the proof.
func (ih *incidentHandler) proveByLease(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) bool {
	if _, proved := ih.fencing.unrecordedProof(in.ID); proved || !view.Lease.expired(h) {
		return false
	}
	if !ih.silentEverywhere(h) || ih.whyLeaseFallsShort(s, h) != "" {
		return false
	}
	if !h.Lease.SessionsEnded(in) {
		ih.fencing.revokeLease(s, h, in, view)
		return false
	}
	proof := haven.Proof{
		Kind: haven.ProofLease, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now, Evidence: view.Evidence,
		Detail: "its storage lease has expired, and its NFS sessions have ended",
	}
	ih.propose(ledger.ProveDead{ID: in.ID, Proof: proof, Entry: ih.entry(proof.Evidence, "confirmed cut off: %s", proof.Detail), ManualRelease: ih.cfg.Hosts[h.ID].ManualRelease})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: plain.ProofAnnouncement(proof)})
	ih.wake(time.Millisecond)
	return true
}

// revokeLease revokes an expired lease, unless something forbids that.
func (fc *fencer) revokeLease(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	switch {
	case view.Verdict != haven.VerdictFailed, in.Step == haven.StepSuspected:
		return
	case h.Lease.Revoked() && fc.now.Sub(h.Lease.RevokedAt).Abs() < revokeAgainAfter: // The lock release is at work.
		return
	case fc.now.Sub(view.Lease.SilentAt) > leaseProbeValidFor: // The lock release would refuse, and the host be reset in vain.
		return
	case fc.leaseHold(s, h, in, view).Reason != "":
		return
	}
	fc.propose(ledger.RevokeLease{
		ID: in.ID, Serial: view.Lease.Serial, Clients: lockrelease.Clients(s, h.ID),
		Entry: fc.entry(view.Evidence, "%s; it may not use NFS again until it has rebooted", view.Lease.Count.Why),
	})
	fc.notice(Notice{Kind: "fencing", Alarm: true, Host: h.ID, Incident: in.ID, DedupKey: "lease", Text: plain.WithSubject(h.ID, "fencing started: "+view.Lease.Count.Why)})
	fc.wake(time.Millisecond)
}

// leaseHold returns what forbids a revocation now. It resets a host that may be running, so the limits and waits
// are those of a power-off (P6).
func (fc *fencer) leaseHold(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) haven.Hold {
	if hold := fc.cutHold(s, h, in, view); hold.Reason != "" {
		return hold
	}
	return fc.bmcHold(in, view)
}

// whyNoLeaseProof returns why the storage lease of a failed host cannot be expected to give a proof, or "" if it
// can. The safety limits are not considered.
func (sc *stepContext) whyNoLeaseProof(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) string {
	l, count := h.Lease, view.Lease.Count
	if !l.Held.Exists() {
		return "it has no storage lease"
	}
	counting := count.State == fencing.TimeWaiting || count.State == fencing.TimeProved
	overdue := sc.now.Sub(in.OpenedAt) > 2*fencing.LeaseWait(l.Held.Term)
	releaseOverdue := l.Revoked() && sc.now.Sub(l.RevokedAt) > lockrelease.BootWindow
	switch {
	case count.Withdrawn:
		return count.Why
	case count.Why != "" && !counting && overdue: // A new master needs a moment to read the stores.
		return count.Why
	case view.Lease.AnswersAt != "":
		return "its storage lease gives no proof, because it still answers at " + view.Lease.AnswersAt
	case l.Revocations > 1, releaseOverdue:
		return "its storage lease has expired, but its NFS sessions could not be ended"
	}
	if why := sc.whyLeaseFallsShort(s, h); why != "" {
		return "its storage lease gives no proof, because " + why
	}
	return ""
}

// leaseSuffices reports whether the storage lease of a failed host can be expected to give a proof.
func (sc *stepContext) leaseSuffices(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) bool {
	return sc.whyNoLeaseProof(s, h, in, view) == ""
}

// andLease adds to a cause why the host's storage lease does not help, if it was meant to.
func (sc *stepContext) andLease(cause string, s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) string {
	if !sc.cfg.Lease && !h.Lease.Held.Exists() {
		return cause
	}
	if why := sc.whyNoLeaseProof(s, h, in, view); why != "" {
		return cause + "; " + why
	}
	return cause
}

// stalledByLease returns how Haven knows that a host runs although its storage lease has expired, or "". Its VMs are
// then stalled, and cannot restart elsewhere. It returns "" while a power-off or a reset is about to end that.
func (al *alerter) stalledByLease(h *ledger.Host, in *ledger.Incident, view HostView) string {
	if view.Connected || !view.Lease.expired(h) {
		return ""
	}
	_, pending := in.PendingAttempt()
	poweringOff := pending && view.DevicesAnswer
	switch {
	case view.Verdict == haven.VerdictAgentDown && view.Dump.Writing:
		return ""
	case view.Verdict == haven.VerdictAgentDown:
		if view.WatchdogArmed(h) && al.now.Sub(in.OpenedAt) < watchdogResetsWithin {
			return ""
		}
		return "neither its agent nor its helper answers"
	case view.Lease.AnswersAt != "" && !poweringOff:
		return fmt.Sprintf("it answers only at %s", view.Lease.AnswersAt)
	}
	return ""
}
