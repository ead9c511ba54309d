package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// absentAfter is how long a host must miss its reports before other hosts stop their watchdogs. An
// election or the restart of an agent is shorter.
const absentAfter = 10 * time.Second

// WatchdogRule decides which hosts stop their watchdogs because a reset would not lead to a failover (P12). A
// wrong decision cannot cause a false proof: before a host stops its watchdog, it always announces that the others
// must no longer count on a reset.
type WatchdogRule struct {
	State *ledger.State
	// Input is zero until the master has evaluated the hosts.
	Input       Input
	MasterSince time.Time
	Voters      []haven.HostID
	StoreVotes  bool
}

// Standby returns why a host's watchdog is to be stopped, or "" if it is to be armed.
//
// An empty host stays armed outside maintenance. It can be given a VM at any moment, and until it is
// confirmed off, its failure counts against the safety limits of other hosts' recoveries.
func (r *WatchdogRule) Standby(h *ledger.Host) string { return r.standby(h, h.Watchdog.Armed()) }

// LeaseStandby returns why a host's storage lease is to be withdrawn, or "". The reasons are the watchdog's.
func (r *WatchdogRule) LeaseStandby(h *ledger.Host) string {
	return r.standby(h, h.Lease.Held.Exists())
}

// standby returns the reason for a standby. armed is the present state of the watchdog or the lease.
func (r *WatchdogRule) standby(h *ledger.Host, armed bool) string {
	switch s := r.State; {
	case s.Disarm != nil:
		return "recovery is disarmed"
	case s.Shutdown != nil && s.Shutdown.Phase == ledger.ShutdownStopping:
		return "the cluster is shutting down"
	case s.OutOfService(h) && !s.RollDrains(h): // Its VMs would wait for an operator. A failure ends a roll's drain.
		return "the host is in maintenance"
	case !r.hasSuccessor(h, armed):
		return "no other host could take over"
	case !r.leavesQuorum(h, armed):
		return "the other hosts would have no quorum"
	}
	return ""
}

// hasSuccessor reports whether another host could be given the VMs of h.
func (r *WatchdogRule) hasSuccessor(h *ledger.Host, armed bool) bool {
	for _, other := range r.State.Hosts {
		// A roll ends its own maintenance when the host is needed.
		inService := other.Fenced == nil && (other.Maintenance == nil || r.State.Rollout.OwnsMaintenanceOf(other))
		if other.Role != haven.RoleWitness && inService && r.outlives(other, h, armed) {
			return true
		}
	}
	return len(h.Guests) > 0 // A cloud manager may have hosts outside this cluster.
}

// leavesQuorum reports whether there could be a master without h.
func (r *WatchdogRule) leavesQuorum(h *ledger.Host, armed bool) bool {
	votes, left := len(r.Voters), 0
	if r.StoreVotes {
		votes, left = votes+1, 1
	}
	for _, id := range r.Voters {
		if r.outlives(r.State.Hosts[id], h, armed) {
			left++
		}
	}
	return 2*left > votes
}

// outlives reports whether the agent of other, which may be nil, would be available after a failure of h. While
// that is unknown, as for a new master, it returns the value that leaves h as armed as it is.
func (r *WatchdogRule) outlives(other, h *ledger.Host, armed bool) bool {
	if other == nil || other.ID == h.ID || other.ConfirmedOff() {
		return false
	}
	view, now := r.Input.Hosts[other.ID], r.Input.Now
	switch {
	case view.Leave == haven.LeaveShutdown:
		return false
	case view.Connected, view.Verdict == haven.VerdictHealthy: // If it is healthy but not connected, perhaps only this master cannot reach it.
		return true
	case r.StoreVotes && (view.Verdict == haven.VerdictPartitioned || view.Verdict == haven.VerdictIsolated):
		return true // It can lead with the store's vote.
	}
	lately := now.Add(-absentAfter)
	return armed && (r.MasterSince.After(lately) || view.Known(other, now, 0).ReportedAfter(lately))
}

// WatchdogArmed reports whether the host's watchdog would reset it after a failure, and so give a proof.
// WatchdogWithdrawn comes from a heartbeat. It is ignored while the agent reports, because the ledger is then more
// recent.
func (v HostView) WatchdogArmed(h *ledger.Host) bool {
	return h.Watchdog.Armed() && (v.Connected || !v.WatchdogWithdrawn)
}
