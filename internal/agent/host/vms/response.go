package vms

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/storagebeat"
)

// Stopper stops VMs on this host.
type Stopper interface {
	// Stop asks the guest to shut down if graceful is set, and otherwise destroys the VM. A nil
	// error proves nothing: only the inventory shows that a VM is gone.
	Stop(ctx context.Context, id haven.VMID, graceful bool) error
}

// Limits of responses. A response is what a host is configured to do with its own VMs when it is isolated,
// loses its storage or shuts down. Before a response stops a VM, it writes a "stopped by Haven" mark to the
// executor's journal, so that the stop is not mistaken for one by the VM's user.
const (
	isolatedInterval   = 250 * time.Millisecond
	StopTimeout        = 10 * time.Second
	stopsAtOnce        = 8
	clearStopMarkAfter = 30 * time.Second // a VM that still runs this long after a response loses its mark
)

// Run carries out the isolation response until ctx ends. It never waits for libvirt: a hung stop
// occupies one goroutine for at most StopTimeout.
func (rs *Responses) Run(ctx context.Context) {
	r := &isolationResponse{}
	isolated := false
	tick := time.NewTicker(responseInterval(isolated))
	defer tick.Stop()
	slots := make(chan struct{}, stopsAtOnce)
	runs := map[haven.VMID]time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if cfg := rs.d.Config.Current(); !r.begun { // Changed settings do not apply to a response that has begun.
			r.Action = cfg.Hosts[rs.d.Host].Response.Isolation
			r.Delay, r.ShutdownTimeout = cfg.Response.Isolation.Delay, cfg.Response.Isolation.ShutdownTimeout
		}
		in := rs.isolationInput()
		if in.Isolated != isolated {
			isolated = in.Isolated
			tick.Reset(responseInterval(isolated))
		}
		out := r.Step(rs.d.Clock.At(time.Now()), in)
		if was := rs.stoppingVMs.Swap(out.AnnounceStopping); was != out.AnnounceStopping {
			rs.d.Log.Warn("isolation response changed", "action", r.Action, "begun", out.AnnounceStopping)
			rs.notifyStoppingVMs(out.AnnounceStopping, string(r.Action))
		}
		for _, s := range out.Stop {
			select {
			case slots <- struct{}{}:
				rs.d.Tasks.Go(func() { defer func() { <-slots }(); rs.stopVM(ctx, s.VM, s.Graceful) })
			default: // The next step retries.
				delete(r.lastStopRequest, s.VM)
			}
		}
		if !out.AnnounceStopping {
			rs.clearStaleStopMarks(runs)
		} else {
			clear(runs)
		}
	}
}

// responseInterval returns the loop's period. Until the host is isolated, there is no point in
// running more often than the self-check.
func responseInterval(isolated bool) time.Duration {
	if isolated {
		return isolatedInterval
	}
	return detect.SelfCheckInterval
}

// isolationInput collects the input for the next step. The VMs that may be stopped are the protected ones that
// this host owns and that are active here, except those that are being started or are paused for a migration.
func (rs *Responses) isolationInput() isolationInput {
	if rs.d.Hypervisor == nil || !rs.d.SelfCheck.Isolated() {
		return isolationInput{}
	}
	snaps := rs.d.Heartbeats.Snapshots()
	in := isolationInput{
		Isolated: true, OthersHaveMaster: rs.othersHaveMaster(snaps), Announced: rs.announcementStored(snaps),
		Policies: map[haven.VMID]config.IsolationAction{}, HasStoppedVMs: len(rs.d.Executor.Released()) > 0,
	}
	inv, _, _, _ := rs.d.Inventory.Get()
	protected := rs.definitions.statuses(inv)
	rs.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in.WhyKeepRunning = cmp.Or(WhyKeepVMsRunning(s, rs.d.Host), rs.d.Evidence.LastAck().KeepVMsReason)
	})
	if rs.d.Evidence.LastAck().From == "" && !in.HasStoppedVMs && in.WhyKeepRunning == "" {
		// The local ledger may be stale, and miss that an operator has blocked the response.
		in.WhyKeepRunning = "no master has answered since this agent was started"
	}
	for _, info := range inv.VMs {
		there := info.State == haven.VMRunning || info.State == haven.VMStopping || (info.State == haven.VMPaused && info.Reason != "migration")
		if vm := protected[info.ID]; there && vm.Here && !rs.definitions.orderPending(info.ID) {
			in.VMs = append(in.VMs, info.ID)
			in.Policies[info.ID] = config.IsolationAction(vm.Isolation)
		}
	}
	return in
}

// WhyKeepVMsRunning returns why an isolated host must not stop its VMs, or "". A non-voter has no
// ledger, and gets this from the master's last response.
func WhyKeepVMsRunning(s *ledger.State, host haven.HostID) string {
	if s.Disarm != nil {
		return "recovery was disarmed by " + s.Disarm.By
	}
	if h := s.Hosts[host]; h != nil && s.OutOfService(h) {
		return "the host was put into maintenance by " + h.Maintenance.By
	}
	return ""
}

// othersHaveMaster reports whether the rest of the cluster has a master that could restart this host's VMs. That is so
// if a majority of the other hypervisors name the same master in their current storage heartbeats. That master
// must be another host, in a term no older than the newest known here.
func (rs *Responses) othersHaveMaster(snaps []storagebeat.Snapshot) bool {
	sees := map[haven.HostID]map[haven.HostID]bool{}
	for _, snap := range snaps {
		for _, h := range snap.Hosts {
			b := h.Agent.Heartbeat
			switch {
			case h.Host == rs.d.Host, h.Agent.Moving != haven.Yes: // Only the current heartbeats of other hosts count.
				continue
			case b.Isolated, b.Left != haven.LeaveNone: // The writer is cut off itself, or is leaving.
				continue
			case b.Master == "", b.Master == rs.d.Host, b.Term.Older(rs.d.Consensus.Term()): // It names no other current master.
				continue
			case !rs.d.Hosts.Has(h.Host): // The writer is not in the settings.
				continue
			}
			if sees[b.Master] == nil {
				sees[b.Master] = map[haven.HostID]bool{}
			}
			sees[b.Master][h.Host] = true
		}
	}
	others := len(rs.d.Hosts.Hypervisors()) - 1
	return slices.ContainsFunc(slices.Collect(maps.Values(sees)), func(by map[haven.HostID]bool) bool { return 2*len(by) > others })
}

// announcementStored reports whether some store returns a heartbeat of this run of the agent that
// announces that it stops its VMs.
func (rs *Responses) announcementStored(snaps []storagebeat.Snapshot) bool {
	return slices.ContainsFunc(snaps, func(snap storagebeat.Snapshot) bool {
		own := snap.Host(rs.d.Host).Agent
		return own.Moving == haven.Yes && own.Heartbeat.Releasing && own.Heartbeat.Boot == rs.d.Boot && own.Heartbeat.State == rs.d.State &&
			own.Heartbeat.Incarnation == rs.d.Incarnation
	})
}

// stopVM stops a VM for the isolation response. It writes the "stopped by Haven" mark first (P7).
func (rs *Responses) stopVM(ctx context.Context, id haven.VMID, graceful bool) {
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	name := rs.d.Inventory.Name(id)
	err := rs.d.Executor.Release(id)
	if !rs.stoppingVMs.Load() {
		return // The isolation ended while the journal was written.
	}
	if err == nil {
		err = rs.d.Stopper.Stop(ctx, id, graceful)
	}
	if err != nil {
		rs.d.Throttle.Warn(ctx, rs.d.Log, "stop/"+string(id),
			"the configured response could not stop a VM", "vm", id, "name", name, "graceful", graceful, "error", err)
		return
	}
	rs.d.Log.Warn("stopping a VM, as configured", "vm", id, "name", name, "graceful", graceful)
}

// clearStaleStopMarks clears the journal's "stopped by Haven" mark on VMs that kept running because the response ended early.
// A later stop is then attributed to the VM's user again. runs records since when each marked VM was seen running.
func (rs *Responses) clearStaleStopMarks(runs map[haven.VMID]time.Time) {
	released := rs.d.Executor.Released()
	if len(released) == 0 {
		clear(runs)
		return
	}
	grace := clearStopMarkAfter + rs.d.Config.Current().Response.Isolation.ShutdownTimeout // a guest may still be shutting down
	inv, _, _, _ := rs.d.Inventory.Get()
	for _, id := range released {
		info, _ := inv.Find(id)
		switch since, seen := runs[id]; {
		case info.State != haven.VMRunning, rs.migrations.outgoing.isShuttingDown(id):
			delete(runs, id)
		case !seen:
			runs[id] = time.Now()
		case time.Since(since) > grace:
			if err := rs.d.Executor.Unrelease(id); err != nil {
				rs.d.Throttle.Warn(context.Background(), rs.d.Log, "unrelease",
					"cannot clear the stopped-by-response mark of a VM that is still running", "vm", id, "name", info.Name, "error", err)
			}
		}
	}
}

// StoppingVMs reports whether this isolated host is stopping its VMs, as configured.
func (rs *Responses) StoppingVMs() bool { return rs.stoppingVMs.Load() }

// notifyStoppingVMs sends a notification that this host began or ceased to stop its VMs.
func (rs *Responses) notifyStoppingVMs(begun bool, action string) {
	now := time.Now()
	kind, text := notify.KindStoppingVMs, fmt.Sprintf("%s is isolated and is stopping its VMs, as configured (%s)", rs.d.Host, action)
	if !begun {
		kind, text = notify.KindNoLongerStoppingVMs, fmt.Sprintf("%s is no longer stopping its VMs", rs.d.Host)
	}
	rs.d.Notices.Notify(notify.Event{
		Kind: kind, Host: rs.d.Host, Text: text, ID: notify.NewID(kind, string(rs.d.Host),
			now.UTC().Format(time.RFC3339)),
	})
}
