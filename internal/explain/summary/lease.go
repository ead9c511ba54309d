package summary

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// awaitsLease reports whether a failed host's storage lease will give the proof, and no fence device before it.
func awaitsLease(h client.Host) bool {
	deviceWorks := h.PowerTrusted && h.Power.State == string(haven.PowerOn)
	return h.Lease != nil && h.Lease.Awaited && (h.Lease.Revoked || !deviceWorks)
}

// leaseProgress returns a clause that says how far the proof by a host's storage lease is.
func leaseProgress(l *client.HostLease) string {
	if l.Revoked {
		return "its storage lease has expired, and Haven is ending its NFS sessions"
	}
	return "Haven waits for its storage lease to expire"
}

// forAwaitedLease returns the advice while Haven waits for a host's storage lease.
func forAwaitedLease(h client.Host) advice {
	if h.Lease.Revoked {
		return waitFor("the VMs of %s restart once its NFS sessions have ended.", h.Host)
	}
	return waitFor("the storage lease of %s gives the proof in about %s, and its VMs then restart.", h.Host, plain.Duration(max(h.Lease.Left, 1000).Duration()))
}

// cutOffByLease reports whether a host's storage lease has proved it cut off, and nothing shows that its boot has ended.
func cutOffByLease(h client.Host) bool {
	if h.Proof == nil || h.Proof.Kind != haven.ProofLease || h.Power.State == string(haven.PowerOff) {
		return false
	}
	return backWithRevokedLease(h) || h.Helper.State != "alive" // Otherwise the helper runs in a new boot.
}

// backWithRevokedLease reports whether a host answers again in the boot whose storage lease is revoked.
func backWithRevokedLease(h client.Host) bool {
	return h.Lease != nil && h.Lease.BackFor > 0 && !proofContradicted(h)
}

func resetIsOverdue(h client.Host) bool {
	return backWithRevokedLease(h) && h.Lease.BackFor.Duration() >= haven.MaxSelfResetDuration
}

// describeReturn changes a summary to that of a host that is back with a revoked lease.
func describeReturn(s client.Summary, h client.Host) client.Summary {
	s.Title = fmt.Sprintf("%s is back, and resets itself", h.Host)
	s.Happened = fmt.Sprintf("%s has answered again for %s, but its storage lease is revoked, so it stays cut off from NFS until it has rebooted.",
		h.Host, plain.Duration(max(h.Lease.BackFor, 1000).Duration()))
	if !resetIsOverdue(h) {
		return waitFor("%s gives its unprotected VMs a minute to shut down, resets itself, and then rejoins.", h.Host).applyTo(s)
	}
	s.Title = fmt.Sprintf("%s has not reset itself", h.Host)
	reset := holds.ResetByHand().For(h.Host, "")
	return advise(client.SeverityCritical, "%s:", reset.Text).withCommand("%s", reset.Command).applyTo(s)
}

// stalledByLease reports whether an incident waits for an operator, because its host runs with an expired lease.
func (f Facts) stalledByLease(in client.Incident) bool {
	return slices.ContainsFunc(f.Actions, func(a client.ActionRequired) bool { return a.Incident == in.ID && a.Reason == haven.HoldLeaseExpired })
}

// withStalledVMs returns the texts for a host whose NFS gate is closed.
func (t verdictText) withStalledVMs() verdictText {
	t.singular = "is stalled there"
	t.plural = "are stalled there"
	t.hostRuns = false
	return t
}

// ofClosedGate summarises the closed NFS gate of a host without a master. The advice has no Command, because it is
// not safe to run without a check.
func (f Facts) ofClosedGate(st client.Status) []client.Summary {
	if !st.Local.Lease.GateClosed() {
		return nil
	}
	subject := client.TopicNoMaster.Of("gate")
	if st.Local.Lease.Revoked {
		return []client.Summary{{
			Subject: subject,
			Of:      "host", Host: st.Self, Severity: client.SeverityWarning, Title: fmt.Sprintf("%s resets itself", st.Self),
			Happened: fmt.Sprintf("The storage lease of %s is revoked, so it stays cut off from NFS until it has rebooted.", st.Self),
			Affected: "Its protected VMs may already run on other hosts. The others get a minute to shut down.",
			Next:     fmt.Sprintf("If it has not reset itself after %s, reset it by hand, because an orderly reboot would hang.", plain.Duration(haven.MaxSelfResetDuration)),
		}}
	}
	return []client.Summary{{
		Subject: subject,
		Of:      "host", Host: st.Self, Severity: client.SeverityCritical, Title: fmt.Sprintf("The NFS gate of %s is closed", st.Self),
		Happened: fmt.Sprintf("The storage lease of %s expired%s, so its kernel drops NFS traffic and the network frames of protected VMs.",
			st.Self, f.ago(f.Now.Add(-st.Local.Lease.ClosedFor.Duration()))),
		Affected: "Its VMs on NFS are stalled until a master is back, even if the storage works. They may have been restarted on other hosts.",
		Next: "Bring a master back. As the last resort, root can run 'haven fence open' on this host. " +
			"That corrupts the disks of any VM that runs elsewhere by now, so first make sure that none does.",
	}}
}
