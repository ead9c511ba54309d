package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// endSessionsTakes estimates the time from the end of a storage lease's wait to its proof: one more read of the
// stores, and the lock release.
const endSessionsTakes = time.Second

// MissingLease describes a host that has no storage lease although fencing.lease is on.
type MissingLease struct {
	// Why calls the host "it".
	Why string
	// HasDevice is set if the host has a fence device.
	HasDevice bool
	// WatchdogWait is how long the proof of its watchdog takes, or 0 if that is not armed.
	WatchdogWait time.Duration
}

// KeepsLease reports whether the host holds a storage lease, and has found no reason to withdraw it.
func (v HostView) KeepsLease(h *ledger.Host) bool { return v.HoldsLease(h) && v.Lease.WhyNot == "" }

// OnlyLeaseStandby returns the reason for LeaseStandby, unless the host reports another reason to have no lease.
func (r *WatchdogRule) OnlyLeaseStandby(h *ledger.Host) string {
	standby := r.LeaseStandby(h)
	if reported := r.Input.Hosts[h.ID].Lease.WhyNot; reported != "" && reported != standby {
		return ""
	}
	return standby
}

// prepareLeases finds what the predictions for all storage leases share.
func (p *Predictor) prepareLeases() {
	p.whyNoLeases = whyNoLeases(p.s, p.m.in, LeaseFacts{Voters: p.f.Voters, NextHops: p.f.NextHops})
	for _, vm := range p.s.VMs {
		if vm.InAnyMigration() || p.s.ClaimOn(vm.ID).Host != "" {
			p.movingVMs = append(p.movingVMs, vm)
		}
	}
}

// awaitsLease reports whether a host may be about to declare a storage lease.
func (p *Predictor) awaitsLease(host haven.HostID) bool {
	return p.f.Hosts[host].LeaseAwaited && p.whyNoLeases == ""
}

// MissingLease returns why a host has no storage lease. It returns false if the host needs none, holds one, is on
// standby or may be about to declare one.
func (p *Predictor) MissingLease(host haven.HostID) (MissingLease, bool) {
	h := p.s.Hosts[host]
	view := p.m.in.Hosts[host]
	facts := p.f.Hosts[host]
	switch {
	case !p.m.cfg.Lease, !p.InService(host):
		return MissingLease{}, false
	case !view.Connected: // That is the problem to report.
		return MissingLease{}, false
	case view.KeepsLease(h), facts.LeaseStandby != "", p.awaitsLease(host):
		return MissingLease{}, false
	}
	missing := MissingLease{Why: cmp.Or(view.Lease.WhyNot, p.whyNoLeases, "its agent has not declared one"), HasDevice: len(facts.Levels) > 0}
	if view.WatchdogArmed(h) {
		missing.WatchdogWait = fencing.WatchdogWait(h.Watchdog.Bound)
	}
	return missing, true
}

// byLease returns the route through the host's storage lease, if it holds one or only a passing state keeps it from that.
func (f *failure) byLease() []Route {
	held := f.m.in.Hosts[f.h.ID].KeepsLease(f.h)
	if !held && f.facts.LeaseStandby == "" && !f.awaitsLease(f.h.ID) {
		return nil
	}
	wait := fencing.LeaseWait(cmp.Or(f.h.Lease.Held.Term, f.f.LeaseTerm))
	r := Route{
		Proof: haven.ProofLease, Detected: f.confirmedAfter, After: max(f.confirmedAfter, f.election+wait) + endSessionsTakes,
		Obstacles: f.commandObstacles(f.m.fencing.cutHold),
	}
	switch {
	case held:
		r.Obstacles = f.withUnreadStores(r.Obstacles, FaultLeaseStore, f.leaseReliesOn)
		if why := cmp.Or(f.whyLeaseWouldFallShort(), f.whySessionsWouldStay()); why != "" {
			o := obstacle(f.h.ID, haven.HoldFenceBlocked, why)
			o.Fault = FaultLeaseFallsShort
			r.Obstacles = append(r.Obstacles, o)
		}
	case f.facts.LeaseStandby == "":
		r.Obstacles = append(r.Obstacles, Obstacle{Host: f.h.ID, Hold: haven.Hold{Reason: haven.HoldFenceBlocked}, Fault: FaultLeaseAwaited, Pending: true})
	case r.Obstacles.Clear() != haven.No: // No obstacle stands for the cause of the standby, so the route would seem to work.
		return nil
	}
	return []Route{r}
}

// leaseReliesOn reports whether the host's storage lease lists a store.
func (f *failure) leaseReliesOn(store string) bool {
	declared := f.h.Lease.Held.Stores
	if id := f.storeOf(f.facts, store).id; id != "" {
		return slices.Contains(declared, id)
	}
	return len(declared) >= len(f.facts.Stores) // No host can read the store's ID now.
}

// whyLeaseWouldFallShort asks whyLeaseFallsShort about only those VMs that the host may have. Otherwise the
// predictions for all hosts would each go through all VMs.
func (f *failure) whyLeaseWouldFallShort() string {
	s := *f.s
	s.VMs = map[haven.VMID]*ledger.VM{}
	for _, vm := range slices.Concat(f.vms[f.h.ID], f.movingVMs) {
		s.VMs[vm.ID] = vm
	}
	for id := range f.m.known(f.h).LastListed() {
		if vm := f.s.VMs[id]; vm != nil {
			s.VMs[id] = vm
		}
	}
	return f.m.whyLeaseFallsShort(&s, f.h)
}

// whySessionsWouldStay returns why no survivor could end all NFS sessions of the host, or "".
func (f *failure) whySessionsWouldStay() string {
	canSend := func(id haven.HostID) bool { return f.survives(id) && (f.m.in.Hosts[id].Connected || !f.staysAway(id)) }
	for _, c := range lockrelease.Clients(f.s, f.h.ID) {
		if !slices.ContainsFunc(lockrelease.Senders(f.s, f.f.Voters, f.h, c), canSend) {
			return "no remaining host reaches its NFS server at " + c.Server
		}
	}
	return ""
}
