package views

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// hostLease returns the view of a host's storage lease, or nil if the host has nothing to do with one.
func (vw *Views) hostLease(j *detect.Result, h *ledger.Host, now time.Time) *client.HostLease {
	if h.Role == haven.RoleWitness || (!vw.d.Config.Current().Fencing.Lease && !h.Lease.Held.Exists()) {
		return nil
	}
	var seen recovery.HostView
	if rep := vw.d.Evidence.ReportOf(h.ID); rep != nil && rep.Boot == h.Boot {
		seen.Connected, seen.Lease.WhyNot = now.Sub(rep.At) <= vw.d.Hosts.ConnectedTimeout(), rep.Lease.WhyNot
	}
	if j != nil {
		seen.Lease.Count, seen.Lease.Serial = j.Leases[h.ID].TimeCount, j.Leases[h.ID].Serial
	}
	return leaseView(h, seen)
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
