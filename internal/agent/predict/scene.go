package predict

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/failover/drill"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// Assumed durations, for what has not been measured.
const (
	guessedOff     = 4 * time.Second        // for a BMC to power a host off
	guessedSilence = 20 * time.Second       // for two readings of a dead BMC to time out
	guessedVote    = 200 * time.Millisecond // from a missed Raft heartbeat timeout to a master that acts
)

// newScene returns the part of a scene that follows from the settings.
func (pl *Planner) newScene(m *master.Term, host haven.HostID, q *probeLog) drill.Scene {
	cfg := pl.d.Config.Current()
	return drill.Scene{
		Host: host, Self: pl.d.Host, Term: m.Term, Judge: detectorcfg.Of(cfg), Recovery: pl.d.Master.RecoveryConfig(),
		ProbeTimeout: cfg.Detection.ProbeTimeout, ProbeAfterOff: detect.ProbeAfterOff, GossipDead: cfg.GossipDead(),
		Picture: func(now time.Time, j detector.Judgement) recovery.HostView { return pl.d.Master.HostView(now, j, nil) },
		Brakes: func(_ time.Time, out detector.Output) (all []haven.Hold) {
			for _, h := range out.Holds {
				all = append(all, pl.d.Detector.HoldOf(h))
			}
			return all
		},
		Examine: pl.examiner(m, q),
	}
}

// examiner asks hosts which disks they can read. The plays of one scene share its answers.
func (pl *Planner) examiner(m *master.Term, q *probeLog) func(context.Context, haven.HostID, []string) ([]haven.Tri, time.Duration, error) {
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
			pl.d.Actions.Examine(ctx, m.Leadership, recovery.Examine{Host: at, Disks: disks}, &a.Done)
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
	s.At, s.Now, s.Memory, s.Evidence = snapshot.At, pl.d.Clock.TimeOf(snapshot.At), snapshot.Memory, snapshot.Evidence
	s.View = *m.LastInput()
	if s.Ledger, err = pl.d.Ledger.Snapshot(); err != nil {
		return err
	}
	pl.addTimes(s)
	if s.Host == pl.d.Host {
		s.HandOver(pl.successor(s), pl.d.Config.Current().Raft.Heartbeat+guessedVote)
	}
	return nil
}

// successor returns a host that could be the next master. Which voter wins makes no difference to
// a play, and without a majority none does.
func (pl *Planner) successor(s *drill.Scene) haven.HostID {
	cfg := pl.d.Config.Current()
	others := slices.DeleteFunc(slices.Concat(pl.d.Consensus.KnownVoters(), cfg.Hypervisors()), func(id haven.HostID) bool { return id == s.Host })
	if i := slices.IndexFunc(others, func(id haven.HostID) bool { return s.View.Hosts[id].Connected }); i >= 0 {
		return others[i]
	}
	return append(others, s.Host)[0]
}

// boardOf describes a fence device by the result of a test.
func (pl *Planner) boardOf(host haven.HostID, w *client.DeviceWord) drill.Board {
	b := drill.Board{Device: w.Device, Level: w.Level, Answers: w.Failed == "", Took: w.Took.Duration(), Trusted: w.Trusted, Why: w.Why}
	if known := pl.d.Power.LedgerTrust(host); fencing.GUID(known.GUID).Clean() != "" && w.GUID != "" {
		b.GUID = haven.TriOf(known.GUID == w.GUID)
	}
	for _, dev := range slices.Concat(pl.d.Power.Levels(host)...) {
		b.BMC = b.BMC || dev.Name == w.Device && dev.Chassis && !w.Storage
	}
	return b
}

// addTimes fills in the durations of a fence and a start, from measurements where there are any.
func (pl *Planner) addTimes(s *drill.Scene) {
	slowest := time.Duration(0)
	for _, b := range s.Boards {
		slowest = max(slowest, b.Took)
	}
	s.Fence, s.Unanswered = guessedOff+3*slowest, guessedSilence
	var fences []time.Duration
	pl.d.Ledger.View(func(st *ledger.State, _ ledger.Position) {
		if h := st.Hosts[s.Host]; h != nil && h.Watchdog.Armed() {
			s.Fires = h.Watchdog.Bound + h.Watchdog.Bound/50 + 2*time.Second // the same margin as in fencing.ByTime
		}
		if s.Start, _ = recovery.StartTook(st); s.Start == 0 {
			s.Start = GuessedStart
		}
		for _, in := range st.Incidents {
			for _, f := range in.Attempts {
				if f.Proved && f.EndedAt.After(f.BegunAt) {
					fences = append(fences, f.EndedAt.Sub(f.BegunAt))
				}
			}
		}
	})
	if len(fences) > 0 {
		slices.Sort(fences)
		s.Fence = fences[len(fences)/2]
	}
}

// play simulates one cause of failure. A simulation assumes a master, so if the failure would cost
// the quorum, its result is replaced by that hold.
func (pl *Planner) play(ctx context.Context, s drill.Scene, cause drill.Cause) (drill.Result, error) {
	played, err := drill.Play(ctx, s, cause)
	why := pl.NoMajority(s.Host)
	if err != nil || why == "" {
		return played, err
	}
	hold := haven.Hold{Reason: haven.HoldNoQuorum, Detail: why}
	r := drill.Result{Held: []string{hold.Reason + ": " + why}, Hold: hold}
	for _, vm := range played.VMs {
		r.VMs = append(r.VMs, drill.VM{ID: vm.ID, Name: vm.Name, Hold: hold})
	}
	return r, nil
}
