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

// Stopper ends VMs on this host.
type Stopper interface {
	// Stop asks a VM's guest to shut down, when graceful, or ends it at once. That
	// it returns nil proves nothing: only the inventory tells what is gone.
	Stop(ctx context.Context, id haven.VMID, graceful bool) error
}

// IsolationInput is all that the response to isolation may know.
type IsolationInput struct {
	// Isolated says that this host reaches nobody, Backed that the others, by
	// their beats, see a master that can start its VMs.
	Isolated, Backed bool
	// Landed says that this host's word was read back from a store.
	Landed bool
	// LeaveRunning says why an operator wants no VM to be stopped, as far as this
	// host knows: recovery was disarmed, or the host is in maintenance. It holds back
	// a response that has not begun.
	LeaveRunning string
	// VMs are the protected VMs that are on this host, and this host's to run.
	VMs []haven.VMID
	// Policies are what VMs want instead of what the host is configured to do.
	Policies map[haven.VMID]config.IsolationAction
	// Stopped says that a response stopped VMs here, maybe in an earlier life of the
	// agent. That is to be said until somebody has heard it.
	Stopped bool
}

// IsolationOutput is what the response wants.
type IsolationOutput struct {
	Releasing bool // to be said in the beat
	Stop      []VmStop
}

// VmStop is one VM to be stopped.
type VmStop struct {
	VM       haven.VMID
	Graceful bool
}

// IsolationResponse decides when an isolated host stops its own VMs. It is pure.
// An action of leave never stops anything (P4), nor does no action at all.
type IsolationResponse struct {
	Action          config.IsolationAction
	Delay, Shutdown time.Duration

	since time.Duration // since when it is isolated and backed, without a break
	both  bool
	begun bool
	first map[haven.VMID]time.Duration // when a VM was first asked to end
	last  map[haven.VMID]time.Duration
}

// stopAgain is how often a VM that does not go is asked again.
const stopAgain = 5 * time.Second

// Step looks at one moment.
func (r *IsolationResponse) Step(now time.Duration, in IsolationInput) IsolationOutput {
	if !in.Isolated || !r.begun && (in.LeaveRunning != "" || !r.acts(in)) {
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
	// What was stopped stays stopped, and the beat goes on saying so; no more is
	// stopped while nobody could start it.
	out := IsolationOutput{Releasing: true}
	if !in.Landed || !in.Backed {
		return out
	}
	for _, id := range in.VMs {
		action := r.actionFor(in, id)
		if !ends(action) {
			continue
		}
		if last, asked := r.last[id]; asked && now-last < stopAgain {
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

func ends(action config.IsolationAction) bool {
	return action == config.IsolationShutdown || action == config.IsolationPowerOff
}

// actionFor is what is done with one VM: its own policy counts before the host's.
func (r *IsolationResponse) actionFor(in IsolationInput, id haven.VMID) config.IsolationAction {
	return cmp.Or(in.Policies[id], r.Action)
}

// acts says whether there is anything that the response might do.
func (r *IsolationResponse) acts(in IsolationInput) bool {
	return ends(r.Action) || in.Stopped || slices.ContainsFunc(in.VMs, func(id haven.VMID) bool { return ends(in.Policies[id]) })
}

// Bounds of responses on this host.
const (
	respondEvery  = 250 * time.Millisecond
	StopTimeout   = 10 * time.Second
	stopsAtOnce   = 8
	unreleaseCalm = 30 * time.Second // a VM runs on after a response for so long: it was not stopped
)

// Run carries out the response to isolation. It never waits for the VM
// manager: a stop that hangs costs one goroutine for each VM, for stopTimeout.
func (rs *Responses) Run(ctx context.Context) {
	conf := rs.d.Config.Response.Isolation
	r := &IsolationResponse{Action: rs.d.Config.Hosts[rs.d.Host].Response.Isolation, Delay: conf.Delay, Shutdown: conf.ShutdownTimeout}
	isolated := false
	tick := time.NewTicker(respondPace(isolated))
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
			tick.Reset(respondPace(isolated))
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
			default: // The next turn asks again.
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

// respondPace is no quicker than an agent can find itself isolated, until it has.
func respondPace(isolated bool) time.Duration {
	if isolated {
		return respondEvery
	}
	return detect.SelfCheckInterval
}

// isolationInput gathers what the response may know.
func (rs *Responses) isolationInput() IsolationInput {
	if rs.d.Stopper == nil || !rs.d.SelfCheck.Isolated() {
		return IsolationInput{}
	}
	snaps := rs.d.Heartbeats.Snapshots()
	in := IsolationInput{Isolated: true, Backed: rs.backed(snaps), Landed: rs.wordLanded(snaps), Policies: map[haven.VMID]config.IsolationAction{}, Stopped: len(rs.d.Executor.Released()) > 0}
	inv, _, _, _ := rs.d.Inventory.Get()
	told := rs.definitions.standings(inv)
	rs.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in.LeaveRunning = cmp.Or(LeaveRunning(s, rs.d.Host), rs.d.Evidence.LastAck().LeaveRunning)
	})
	if rs.d.Evidence.LastAck().From == "" && !in.Stopped && in.LeaveRunning == "" {
		// Its ledger may be of an hour ago, before an operator held this back.
		in.LeaveRunning = "no master has answered since this agent was started"
	}
	for _, info := range inv.VMs {
		there := info.State == haven.VMRunning || info.State == haven.VMStopping || info.State == haven.VMPaused && info.Reason != "migration"
		if vm := told[info.ID]; there && vm.Here && !rs.definitions.ordered(info.ID) {
			in.VMs = append(in.VMs, info.ID)
			in.Policies[info.ID] = config.IsolationAction(vm.Isolation)
		}
	}
	return in
}

// LeaveRunning says why an operator wants no VM of an isolated host to be stopped.
// An agent without a vote has no ledger: it knows this from the last answer of the
// master.
func LeaveRunning(s *ledger.State, host haven.HostID) string {
	if s.Disarm != nil {
		return "recovery was disarmed by " + s.Disarm.By
	}
	if h := s.Hosts[host]; h != nil && h.Maintenance != nil {
		return "the host is in maintenance by " + h.Maintenance.By
	}
	return ""
}

// backed says whether more than half of the other hosts that write beats say, in
// beats that move, that they see one and the same master, which is not this host,
// in a term that is not older than the newest known here.
func (rs *Responses) backed(snaps []storagebeat.Snapshot) bool {
	sees := map[haven.HostID]map[haven.HostID]bool{}
	for _, snap := range snaps {
		for _, h := range snap.Hosts {
			b := h.Agent.Beat
			if h.Host == rs.d.Host || h.Agent.Moving != haven.Yes || b.Isolated || b.Left != haven.LeaveNone || b.Master == "" || b.Master == rs.d.Host || b.Term.Older(rs.d.Consensus.Term()) {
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

// wordLanded says whether this host reads, on a store, its own beat of this life
// that says that it stops its VMs.
func (rs *Responses) wordLanded(snaps []storagebeat.Snapshot) bool {
	return slices.ContainsFunc(snaps, func(snap storagebeat.Snapshot) bool {
		own := snap.Host(rs.d.Host).Agent
		return own.Moving == haven.Yes && own.Beat.Releasing && own.Beat.Boot == rs.d.Boot && own.Beat.State == rs.d.State && own.Beat.Incarnation == rs.d.Incarnation
	})
}

// StopVM ends a VM for a response. That is on disk before it is done (P7).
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
		rs.d.Throttle.Warn(ctx, rs.d.Log, "stop/"+string(id), "VM could not be stopped for a response", "vm", id, "graceful", graceful, "error", err)
		return
	}
	rs.d.Log.Warn("VM was told to stop, as configured", "vm", id, "graceful", graceful)
}

// unrelease forgets VMs that run on although a response was to stop them: it ended
// before. Their users may stop them again.
func (rs *Responses) unrelease(runs map[haven.VMID]time.Time) {
	released := rs.d.Executor.Released()
	if len(released) == 0 {
		clear(runs)
		return
	}
	calm := unreleaseCalm + rs.d.Config.Response.Isolation.ShutdownTimeout // a guest may still be on its way down
	inv, _, _, _ := rs.d.Inventory.Get()
	for _, id := range released {
		info, _ := inv.Find(id)
		switch since, seen := runs[id]; {
		case info.State != haven.VMRunning, rs.migrations.moves.goesDown(id):
			delete(runs, id)
		case !seen:
			runs[id] = time.Now()
		case time.Since(since) > calm:
			if err := rs.d.Executor.Unrelease(id); err != nil {
				rs.d.Throttle.Warn(context.Background(), rs.d.Log, "unrelease", "a VM that runs on is still noted as stopped by a response", "vm", id, "error", err)
			}
		}
	}
}

// ServeStop ends a VM for the master, because this host lost its storage and the
// configuration says so, and says whether the VM is proved gone.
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
		// That took time: the storage may have come back meanwhile, and the VM been
		// started anew.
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

// GoneAnswer says whether a VM is gone: shut off, with no process, and with no
// write that may still be under way to storage that hangs (P1).
func GoneAnswer(inv haven.Inventory, id haven.VMID, hung string) peer.StopAnswer {
	switch inv.Has(id) {
	case haven.Yes:
		info, _ := inv.Find(id)
		return peer.StopAnswer{Gone: haven.No, Detail: fmt.Sprintf("it is still there: %s, process: %t", info.State, slices.Contains(inv.Processes, id))}
	case haven.Unknown:
		return peer.StopAnswer{Detail: "whether it is gone cannot be told: " + inv.Why}
	case haven.No:
	}
	if hung != "" {
		return peer.StopAnswer{Detail: "its process is gone, but store " + hung + " hangs: a write of it may still be under way"}
	}
	return peer.StopAnswer{Gone: haven.Yes, Detail: "it is shut off, and no process of it is left"}
}

// mayStop holds the master's wish against what this host itself knows.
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
	case rs.definitions.ordered(q.VM):
		return no("an order for the VM is at work")
	}
	if why := StorageNotLost(rs.d.Heartbeats.Snapshots()); why != "" {
		return no("%s", why)
	}
	return rs.d.Executor.See(q.Term)
}

// storageLostAction is what is done with a VM when this host lost its storage.
func (rs *Responses) storageLostAction(id haven.VMID) config.StorageLostAction {
	inv, _, _, _ := rs.d.Inventory.Get()
	return cmp.Or(config.StorageLostAction(rs.definitions.standings(inv)[id].StorageLost), rs.d.Config.Hosts[rs.d.Host].Response.StorageLost)
}

// StorageNotLost says why this host does not hold its storage for lost; nothing
// when it knows of every store that no beat of it arrives there (P5).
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

// notifyReleasing tells that this isolated host begins to stop its VMs, or leaves
// the rest of them running.
func (rs *Responses) notifyReleasing(begun bool, action string) {
	now := time.Now()
	kind, text := notify.KindReleases, fmt.Sprintf("%s is isolated and stops its VMs, as configured (%s)", rs.d.Host, action)
	if !begun {
		kind, text = notify.KindReleased, fmt.Sprintf("%s does not stop VMs any more", rs.d.Host)
	}
	rs.d.Notices.Notify(notify.Event{Kind: kind, Host: rs.d.Host, Text: text, ID: notify.NewID(kind, string(rs.d.Host), now.UTC().Format(time.RFC3339))})
}
