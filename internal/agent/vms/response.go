package vms

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// Stopper stops VMs on this host.
type Stopper interface {
	// Stop asks the guest to shut down if graceful is set, and otherwise destroys the VM. A nil
	// error proves nothing: only the inventory shows that a VM is gone.
	Stop(ctx context.Context, id haven.VMID, graceful bool) error
}

// IsolationInput is the input of one step of the isolation response.
type IsolationInput struct {
	// Isolated is set if this host reaches no other host. Backed is set if the others' heartbeats
	// show a master that can restart its VMs.
	Isolated, Backed bool
	// Landed is set once this host has read back, from a store, its heartbeat announcing that it
	// stops its VMs.
	Landed bool
	// LeaveRunning is why no VM may be stopped, as far as this host knows: recovery is disarmed, or
	// the host is in maintenance. It only blocks a response that has not begun.
	LeaveRunning string
	// VMs are the protected VMs that this host owns and runs.
	VMs []haven.VMID
	// Policies are per-VM overrides of the host's action.
	Policies map[haven.VMID]config.IsolationAction
	// Stopped is set if a response stopped VMs here, possibly in an earlier run of the agent. The
	// heartbeat must announce that until a master has seen it.
	Stopped bool
}

// IsolationOutput is the result of one step.
type IsolationOutput struct {
	Releasing bool // announce in the heartbeat that this host stops its VMs
	Stop      []VmStop
}

// VmStop is one VM to be stopped.
type VmStop struct {
	VM       haven.VMID
	Graceful bool
}

// IsolationResponse decides when an isolated host stops its own VMs. It does no I/O. The action
// "leave", or an empty one, never stops anything (P4).
type IsolationResponse struct {
	Action          config.IsolationAction
	Delay, Shutdown time.Duration

	since time.Duration // since when the host has been both isolated and backed
	both  bool
	begun bool
	first map[haven.VMID]time.Duration // when each VM was first asked to stop
	last  map[haven.VMID]time.Duration
}

// stopRetryInterval is how often a VM that has not stopped is asked again.
const stopRetryInterval = 5 * time.Second

// Step advances the response to now, and returns what to do.
func (r *IsolationResponse) Step(now time.Duration, in IsolationInput) IsolationOutput {
	if !in.Isolated || !r.begun && (in.LeaveRunning != "" || !r.hasWork(in)) {
		r.both, r.begun, r.first, r.last = false, false, nil, nil
		return IsolationOutput{}
	}
	switch {
	case !in.Backed:
		r.both = false
	case !r.both:
		r.both, r.since = true, now
	}
	if !r.begun {
		if !r.both || now-r.since < r.Delay {
			return IsolationOutput{}
		}
		r.begun, r.first, r.last = true, map[haven.VMID]time.Duration{}, map[haven.VMID]time.Duration{}
	}
	// Keep announcing the response, but stop no more VMs while nobody could restart them.
	out := IsolationOutput{Releasing: true}
	if !in.Landed || !in.Backed {
		return out
	}
	for _, id := range in.VMs {
		action := r.actionFor(in, id)
		if !stopsVM(action) {
			continue
		}
		if last, asked := r.last[id]; asked && now-last < stopRetryInterval {
			continue
		}
		if _, asked := r.first[id]; !asked {
			r.first[id] = now
		}
		r.last[id] = now
		out.Stop = append(out.Stop, VmStop{id, action == config.IsolationShutdown && now-r.first[id] < r.Shutdown})
	}
	return out
}

func stopsVM(action config.IsolationAction) bool {
	return action == config.IsolationShutdown || action == config.IsolationPowerOff
}

// actionFor returns the action for a VM. Its own policy overrides the host's.
func (r *IsolationResponse) actionFor(in IsolationInput, id haven.VMID) config.IsolationAction {
	return cmp.Or(in.Policies[id], r.Action)
}

// hasWork reports whether the response could stop a VM, or has earlier stops to announce.
func (r *IsolationResponse) hasWork(in IsolationInput) bool {
	return stopsVM(r.Action) || in.Stopped || slices.ContainsFunc(in.VMs, func(id haven.VMID) bool { return stopsVM(in.Policies[id]) })
}

// Limits of responses on this host.
const (
	isolatedInterval = 250 * time.Millisecond
	StopTimeout      = 10 * time.Second
	stopsAtOnce      = 8
	unreleaseAfter   = 30 * time.Second // a VM that still runs this long after a response was not stopped
)

// Run carries out the isolation response until ctx ends. It never waits for libvirt: a hung stop
// occupies one goroutine for at most StopTimeout.
func (rs *Responses) Run(ctx context.Context) {
	conf := rs.d.Config.Response.Isolation
	r := &IsolationResponse{Action: rs.d.Config.Hosts[rs.d.Host].Response.Isolation, Delay: conf.Delay, Shutdown: conf.ShutdownTimeout}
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
		in := rs.isolationInput()
		if in.Isolated != isolated {
			isolated = in.Isolated
			tick.Reset(responseInterval(isolated))
		}
		out := r.Step(rs.d.Clock.At(time.Now()), in)
		if was := rs.releasing.Swap(out.Releasing); was != out.Releasing {
			rs.d.Log.Warn("response to isolation", "action", r.Action, "begun", out.Releasing)
			rs.notifyReleasing(out.Releasing, string(r.Action))
		}
		for _, s := range out.Stop {
			select {
			case slots <- struct{}{}:
				rs.d.Tasks.Go(func() { defer func() { <-slots }(); rs.StopVM(ctx, s.VM, s.Graceful) })
			default: // The next step retries.
				delete(r.last, s.VM)
			}
		}
		if !out.Releasing {
			rs.unrelease(runs)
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

// isolationInput collects the input for the next step.
func (rs *Responses) isolationInput() IsolationInput {
	if rs.d.Stopper == nil || !rs.d.SelfCheck.Isolated() {
		return IsolationInput{}
	}
	snaps := rs.d.Heartbeats.Snapshots()
	in := IsolationInput{
		Isolated: true, Backed: rs.backed(snaps), Landed: rs.announcementStored(snaps),
		Policies: map[haven.VMID]config.IsolationAction{}, Stopped: len(rs.d.Executor.Released()) > 0,
	}
	inv, _, _, _ := rs.d.Inventory.Get()
	protected := rs.definitions.statuses(inv)
	rs.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in.LeaveRunning = cmp.Or(LeaveRunning(s, rs.d.Host), rs.d.Evidence.LastAck().LeaveRunning)
	})
	if rs.d.Evidence.LastAck().From == "" && !in.Stopped && in.LeaveRunning == "" {
		// The local ledger may be stale, and miss that an operator has blocked the response.
		in.LeaveRunning = "no master has answered since this agent was started"
	}
	for _, info := range inv.VMs {
		there := info.State == haven.VMRunning || info.State == haven.VMStopping || info.State == haven.VMPaused && info.Reason != "migration"
		if vm := protected[info.ID]; there && vm.Here && !rs.definitions.orderPending(info.ID) {
			in.VMs = append(in.VMs, info.ID)
			in.Policies[info.ID] = config.IsolationAction(vm.Isolation)
		}
	}
	return in
}

// LeaveRunning returns why an isolated host must not stop its VMs, or "". A non-voter has no
// ledger, and gets this from the master's last response.
func LeaveRunning(s *ledger.State, host haven.HostID) string {
	if s.Disarm != nil {
		return "recovery was disarmed by " + s.Disarm.By
	}
	if h := s.Hosts[host]; h != nil && h.Maintenance != nil {
		return "the host is in maintenance by " + h.Maintenance.By
	}
	return ""
}

// backed reports whether a majority of the other hypervisors name the same master in live
// heartbeats. That master must be another host, in a term no older than the newest known here.
func (rs *Responses) backed(snaps []storagebeat.Snapshot) bool {
	sees := map[haven.HostID]map[haven.HostID]bool{}
	for _, snap := range snaps {
		for _, h := range snap.Hosts {
			b := h.Agent.Beat
			if h.Host == rs.d.Host || h.Agent.Moving != haven.Yes || b.Isolated || b.Left != haven.LeaveNone || b.Master == "" ||
				b.Master == rs.d.Host || b.Term.Older(rs.d.Consensus.Term()) {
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
		return own.Moving == haven.Yes && own.Beat.Releasing && own.Beat.Boot == rs.d.Boot && own.Beat.State == rs.d.State &&
			own.Beat.Incarnation == rs.d.Incarnation
	})
}

// StopVM stops a VM for the isolation response. The stop is journaled first (P7).
func (rs *Responses) StopVM(ctx context.Context, id haven.VMID, graceful bool) {
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	err := rs.d.Executor.Release(id)
	if !rs.releasing.Load() {
		return // The isolation ended while the journal was written.
	}
	if err == nil {
		err = rs.d.Stopper.Stop(ctx, id, graceful)
	}
	if err != nil {
		rs.d.Throttle.Warn(ctx, rs.d.Log, "stop/"+string(id),
			"VM could not be stopped for a response", "vm", id, "graceful", graceful, "error", err)
		return
	}
	rs.d.Log.Warn("VM was told to stop, as configured", "vm", id, "graceful", graceful)
}

// unrelease clears the journal's mark on VMs that kept running because the response ended early. A
// later stop then counts as the user's again.
func (rs *Responses) unrelease(runs map[haven.VMID]time.Time) {
	released := rs.d.Executor.Released()
	if len(released) == 0 {
		clear(runs)
		return
	}
	grace := unreleaseAfter + rs.d.Config.Response.Isolation.ShutdownTimeout // a guest may still be shutting down
	inv, _, _, _ := rs.d.Inventory.Get()
	for _, id := range released {
		info, _ := inv.Find(id)
		switch since, seen := runs[id]; {
		case info.State != haven.VMRunning, rs.migrations.moves.isShuttingDown(id):
			delete(runs, id)
		case !seen:
			runs[id] = time.Now()
		case time.Since(since) > grace:
			if err := rs.d.Executor.Unrelease(id); err != nil {
				rs.d.Throttle.Warn(context.Background(), rs.d.Log, "unrelease",
					"a VM that runs on is still noted as stopped by a response", "vm", id, "error", err)
			}
		}
	}
}

// ServeStop destroys a VM for the master because this host lost its storage, if the configuration
// allows it. It reports whether the VM is proved gone.
func (rs *Responses) ServeStop(ctx context.Context, from haven.HostID, q peer.StopRequest) (peer.StopAnswer, error) {
	if err := cmp.Or(rs.mayStop(from, q), rs.definitions.refuseManaged(q.VM)); err != nil {
		return peer.StopAnswer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	if err := rs.d.Executor.Release(q.VM); err != nil {
		return peer.StopAnswer{}, err
	}
	var stopErr error
	if rs.d.Inventory.Refresh(ctx).Has(q.VM) != haven.No {
		// Check again: the storage may have come back meanwhile, and the VM been restarted.
		if err := rs.mayStop(from, q); err != nil {
			return peer.StopAnswer{}, err
		}
		rs.d.Log.Warn("stopping a VM for the master, as configured", "vm", q.VM, "master", from)
		stopErr = rs.d.Stopper.Stop(ctx, q.VM, false)
	}
	inv := rs.d.Inventory.Refresh(ctx)
	ans := GoneAnswer(inv, q.VM, rs.d.Heartbeats.HungStore())
	if stopErr != nil && ans.Gone != haven.Yes {
		ans.Detail += "; " + stopErr.Error()
	}
	return ans, nil
}

// GoneAnswer reports whether a VM is gone: shut off, with no process, and with no write that may
// still be in flight to a hung store (P1). hung names such a store, if any.
func GoneAnswer(inv haven.Inventory, id haven.VMID, hung string) peer.StopAnswer {
	switch inv.Has(id) {
	case haven.Yes:
		info, _ := inv.Find(id)
		return peer.StopAnswer{
			Gone: haven.No, Detail: fmt.Sprintf("it is still there: %s, process: %t", info.State,
				slices.Contains(inv.Processes, id)),
		}
	case haven.Unknown:
		return peer.StopAnswer{Detail: "whether it is gone cannot be told: " + inv.Why}
	case haven.No:
	}
	if hung != "" {
		return peer.StopAnswer{Detail: "its process is gone, but store " + hung + " hangs: a write of it may still be under way"}
	}
	return peer.StopAnswer{Gone: haven.Yes, Detail: "it is shut off, and no process of it is left"}
}

// mayStop checks the master's request against this host's own view.
func (rs *Responses) mayStop(from haven.HostID, q peer.StopRequest) error {
	no := func(format string, args ...any) error {
		return &client.Error{Problem: client.Problem{Title: "refused", Status: http.StatusConflict, Detail: fmt.Sprintf(format, args...)}}
	}
	switch master, known := rs.d.Consensus.Master(); {
	case rs.d.Stopper == nil || rs.d.Hypervisor == nil:
		return no("this host cannot stop VMs")
	case rs.storageLostAction(q.VM) != config.StorageLostRestart:
		return no("neither the VM's policy nor response.storage_lost.action of this host is %s", config.StorageLostRestart)
	case q.Boot != rs.d.Boot:
		return no("this is boot %s, not %s", rs.d.Boot, q.Boot)
	case known && master != from:
		return fmt.Errorf("stop of VM %s by %s: the master is %s: %w", q.VM, from, master, haven.ErrNotMaster)
	case rs.definitions.orderPending(q.VM):
		return no("an order for the VM is at work")
	}
	if why := StorageNotLost(rs.d.Heartbeats.Snapshots()); why != "" {
		return no("%s", why)
	}
	return rs.d.Executor.See(q.Term)
}

// storageLostAction returns the action for a VM when this host loses its storage.
func (rs *Responses) storageLostAction(id haven.VMID) config.StorageLostAction {
	inv, _, _, _ := rs.d.Inventory.Get()
	return cmp.Or(config.StorageLostAction(rs.definitions.statuses(inv)[id].StorageLost), rs.d.Config.Hosts[rs.d.Host].Response.StorageLost)
}

// StorageNotLost returns why this host does not consider its storage lost. It returns "" only if
// every store is known to be hung or not to receive its heartbeats (P5).
func StorageNotLost(snaps []storagebeat.Snapshot) string {
	if len(snaps) == 0 {
		return "no store is configured here"
	}
	for _, snap := range snaps {
		if v := heartbeat.StoreView(snap); v.OwnBack != haven.No && !v.Hung {
			return fmt.Sprintf("of store %s it is not known here that it is lost: own beat read back: %s", snap.Store, v.OwnBack)
		}
	}
	return ""
}

// StoppingVMs reports whether this isolated host is stopping its VMs, as configured.
func (rs *Responses) StoppingVMs() bool { return rs.releasing.Load() }

// notifyReleasing sends a notification that this host began or ceased to stop its VMs.
func (rs *Responses) notifyReleasing(begun bool, action string) {
	now := time.Now()
	kind, text := notify.KindReleases, fmt.Sprintf("%s is isolated and stops its VMs, as configured (%s)", rs.d.Host, action)
	if !begun {
		kind, text = notify.KindReleased, fmt.Sprintf("%s does not stop VMs any more", rs.d.Host)
	}
	rs.d.Notices.Notify(notify.Event{
		Kind: kind, Host: rs.d.Host, Text: text, ID: notify.NewID(kind, string(rs.d.Host),
			now.UTC().Format(time.RFC3339)),
	})
}
