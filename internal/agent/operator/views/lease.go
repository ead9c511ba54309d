package views

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// hostLease returns the view of a host's storage lease, or nil if the host has nothing to do with one. hold is the
// host's hold.
func (r *viewBuilder) hostLease(h *ledger.Host, hold haven.Hold) *client.HostLease {
	d, now := r.vw.d, r.facts.Now
	if h.Role == haven.RoleWitness || (!d.Config.Current().Fencing.Lease && !h.Lease.Held.Exists()) {
		return nil
	}
	var seen recovery.HostView
	if rep := d.Evidence.ReportOf(h.ID); rep != nil && rep.Boot == h.Boot {
		seen.Connected, seen.Lease.WhyNot = now.Sub(rep.At) <= d.Hosts.ConnectedTimeout(), rep.Lease.WhyNot
	}
	if j := r.detection; j != nil {
		seen.Lease.Count, seen.Lease.Serial = j.Leases[h.ID].TimeCount, j.Leases[h.ID].Serial
	}
	v := leaseView(h, seen)
	if v.Held && r.awaitsLease(h) {
		v.Awaited, v.Left = true, client.MillisOf(seen.Lease.Count.Left)
	}
	if first, last := d.Master.Revoked.Reports(h.ID, h.Boot); now.Sub(last) <= d.Hosts.ConnectedTimeout() {
		v.BackFor = max(1, client.MillisOf(now.Sub(first)))
	} else if hold.Reason == haven.HoldLeaseRevoked { // Only its heartbeats show that it is back.
		v.BackFor = max(1, client.MillisOf(now.Sub(hold.Since)))
	}
	return v
}

// awaitsLease reports whether the master expects a failed host's proof from its storage lease.
func (r *viewBuilder) awaitsLease(h *ledger.Host) bool {
	m := r.vw.d.Master.CurrentTerm()
	if h.Incident == "" || m == nil || m.LastInput() == nil {
		return false
	}
	return recovery.AwaitsLease(r.s, *m.LastInput(), r.vw.d.Master.RecoveryConfig(), h)
}

// leaseView converts what the ledger and the master know about a host's storage lease.
func leaseView(h *ledger.Host, seen recovery.HostView) *client.HostLease {
	term := client.MillisOf(h.Lease.Held.Term)
	switch {
	case h.Lease.Revoked():
		return &client.HostLease{Held: true, Term: term, Revoked: true}
	case h.ConfirmedOff():
		return &client.HostLease{WhyNot: "it is confirmed off"}
	case seen.HoldsLease(h):
		return &client.HostLease{Held: true, Term: term}
	case h.Lease.Held.Exists():
		return &client.HostLease{WhyNot: "its last heartbeat withdrew the lease"}
	case !seen.Connected && seen.Lease.WhyNot == "":
		return &client.HostLease{WhyNot: "its agent does not report"}
	}
	return &client.HostLease{WhyNot: seen.Lease.WhyNot}
}

// healthyButRevoked counts the hosts that the detector calls healthy although their storage leases are revoked. Such
// a host writes heartbeats to a store that is not on NFS, but can run no VM.
func healthyButRevoked(s *ledger.State, j *detect.Result) (n int) {
	for id, h := range s.Hosts {
		if !h.Lease.Revoked() {
			continue
		}
		if result, _ := j.Host(id); result.Verdict == haven.VerdictHealthy {
			n++
		}
	}
	return n
}
