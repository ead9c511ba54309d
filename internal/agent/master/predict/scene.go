package predict

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/internal/recovery/failover/drill"
)

// newScene begins a scene, which is the input of a drill's simulation. It fills in what follows from the
// settings; capture adds the cluster's present state.
func (pl *Planner) newScene(m *master.Term, host haven.HostID, q *probeLog) drill.Scene {
	cfg := pl.d.Config.Current()
	return drill.Scene{
		Host: host, Self: pl.d.Host, Term: m.Term, Detector: detectorcfg.Of(cfg), Recovery: pl.d.Master.RecoveryConfig(),
		ProbeTimeout: cfg.Detection.ProbeTimeout, ProbeAfterOff: detect.ProbeAfterOff, GossipDead: cfg.GossipDetectionTime(),
		HostView: func(now time.Time, j detector.HostResult) recovery.HostView { return pl.d.Master.HostView(now, j, nil) },
		ClusterHolds: func(_ time.Time, out detector.Output) (all []haven.Hold) {
			for _, h := range out.Holds {
				all = append(all, pl.d.Detector.HoldOf(h))
			}
			return all
		},
		CheckDisks: pl.cachedDiskChecker(m, q),
	}
}

// cachedDiskChecker returns a function that asks a host which disks it can read. The function caches the answers,
// because a drill simulates the same scene several times.
func (pl *Planner) cachedDiskChecker(m *master.Term, q *probeLog) func(context.Context, haven.HostID, []string) ([]haven.Tri, time.Duration, error) {
	type answer struct {
		recovery.Done
		took time.Duration
	}
	answers := map[string]answer{}
	return func(ctx context.Context, at haven.HostID, disks []string) ([]haven.Tri, time.Duration, error) {
		key := string(at) + "\x00" + strings.Join(disks, "\x00")
		a, known := answers[key]
		if !known {
			began := time.Now()
			ctx, cancel := context.WithTimeout(ctx, vms.ExamineTimeout)
			defer cancel()
			pl.d.Actions.CheckReadableDisks(ctx, m.Leadership, recovery.CheckDisks{Host: at, Disks: disks}, &a.Done)
			a.took = time.Since(began)
			answers[key] = a
			readable := len(slices.DeleteFunc(slices.Clone(a.Readable), func(can haven.Tri) bool { return can != haven.Yes }))
			q.note("disks", string(at), began, a.Err, fmt.Sprintf("Disks readable: %d of %d", readable, len(disks)))
		}
		return a.Readable, a.took, a.Err
	}
}

// capture completes a scene with the present state of the detector and the ledger.
func (pl *Planner) capture(ctx context.Context, m *master.Term, s *drill.Scene) error {
	snapshot, err := pl.d.Detector.TakeSnapshot(ctx)
	if err != nil {
		return err
	}
	s.At, s.Now, s.DetectorState, s.Evidence = snapshot.At, pl.d.Clock.TimeOf(snapshot.At), snapshot.Memory, snapshot.Evidence
	s.View = *m.LastInput()
	if s.Ledger, err = pl.d.Ledger.Snapshot(); err != nil {
		return err
	}
	if s.Host == pl.d.Host {
		s.HandOver(pl.successor(s), pl.electionTime())
	}
	pl.addTimes(s)
	return nil
}

// successor returns a host that could become the master after s.Host fails. The choice does not affect the
// simulation: any voter gives the same result, and without a majority none is elected.
func (pl *Planner) successor(s *drill.Scene) haven.HostID {
	cfg := pl.d.Config.Current()
	others := slices.DeleteFunc(slices.Concat(pl.d.Consensus.KnownVoters(), cfg.Hypervisors()), func(id haven.HostID) bool { return id == s.Host })
	if i := slices.IndexFunc(others, func(id haven.HostID) bool { return s.View.Hosts[id].Connected }); i >= 0 {
		return others[i]
	}
	return append(others, s.Host)[0]
}

// drillDevice describes a fence device by the result of a test.
func (pl *Planner) drillDevice(host haven.HostID, w *client.DeviceStatus) drill.Device {
	b := drill.Device{Device: w.Device, Level: w.Level, Answers: w.Failed == "", Took: w.Took.Duration(), Trusted: w.Trusted, Why: w.Why}
	if known := pl.d.Power.LedgerTrust(host); fencing.GUID(known.GUID).Clean() != "" && w.GUID != "" {
		b.GUID = haven.TriOf(known.GUID == w.GUID)
	}
	return b
}

// addTimes fills in the expected durations: of fencing, of a VM's start, of the waits for the host's
// watchdog and storage lease, and of the wait until its disks count as idle.
func (pl *Planner) addTimes(s *drill.Scene) {
	pl.d.Ledger.View(func(st *ledger.State, _ ledger.Position) {
		if h := st.Hosts[s.Host]; h != nil && s.View.Hosts[s.Host].WatchdogArmed(h) {
			s.WatchdogDeadline = s.Election + fencing.WatchdogWait(h.Watchdog.Bound)
		}
		if h := st.Hosts[s.Host]; h != nil && s.View.Hosts[s.Host].KeepsLease(h) {
			s.LeaseDeadline = s.Election + fencing.LeaseWait(h.Lease.Held.Term)
		}
		s.Start, _ = recovery.StartTook(st)
		s.Fence, s.DeadDeviceWait = recovery.FenceTook(st), recovery.DeadBMCTimeout
	})
	for _, b := range s.Devices {
		if b.Answers {
			s.Fence = max(s.Fence, 3*b.Took)
		}
	}
	if len(pl.d.DiskProbe.UnobservableHosts([]haven.HostID{s.Host})) == 0 {
		s.DisksIdle = s.Detector.SuspectAfter + pl.d.Config.Current().Detection.DiskIdle
	}
}

// withPredictedObstacles corrects the result of a drill's simulation where the prediction knows of an obstacle. The
// simulation has only the master's view of the cluster, and assumes that every start succeeds. first is
// the predicted route to confirming the host off, and plan the prediction for each VM.
func withPredictedObstacles(played drill.Result, first recovery.Route, plan client.FailurePlan) drill.Result {
	holdOf := func(o recovery.Obstacle) haven.Hold {
		if o.Hold.Reason != haven.HoldNoQuorum {
			o.Hold.Detail = failover.Problem(o).Text()
		}
		return o.Hold
	}
	if o := first.Obstacles.First(); first.Obstacles.Clear() == haven.No && (played.Proof != "" || o.Hold.Reason == haven.HoldNoQuorum) {
		hold := holdOf(o)
		played = drill.Result{Held: []string{hold.Reason + ": " + hold.Detail}, Hold: hold, VMs: played.VMs}
		for i, vm := range played.VMs {
			played.VMs[i] = drill.VM{ID: vm.ID, Name: vm.Name, Hold: hold}
		}
	}
	for _, p := range plan.VMs {
		if i := slices.IndexFunc(played.VMs, func(vm drill.VM) bool { return vm.ID == p.VM && vm.To != "" }); i >= 0 && p.Recovers == haven.No {
			played.VMs[i] = drill.VM{ID: p.VM, Name: p.Name, Hold: haven.Hold{Reason: cmp.Or(p.HeldBy, p.Hold), Detail: cmp.Or(p.HeldWhy, p.Why)}}
		}
	}
	return played
}
