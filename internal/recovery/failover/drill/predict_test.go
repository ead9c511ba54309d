package drill

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// predict gives the predictor the facts of a scene.
func predict(t *testing.T, s Scene, cause recovery.Cause) (r recovery.Route) {
	t.Helper()
	f := recovery.Facts{
		Hosts: map[haven.HostID]recovery.HostFacts{}, Voters: []haven.HostID{"a", "b", "c"}, Detector: s.Detector, Living: 3, FailuresLeft: 1,
		Probe: s.ProbeAfterOff, DiskIdle: s.DisksIdle - s.Detector.SuspectAfter,
	}
	h := recovery.HostFacts{Reached: true, Votes: true, Stores: map[string]haven.Tri{"s": haven.Yes}}
	if s.DisksIdle == 0 {
		h.DisksUnseen = "a block device"
	}
	for _, b := range s.Devices {
		h.Levels = append(h.Levels, []recovery.Device{{Name: b.Device, BMC: b.BMC, Tested: true, Took: b.Took, Trusted: b.Trusted}})
	}
	for _, id := range f.Voters {
		f.Hosts[id] = h
	}
	store := ledger.NewStore()
	if err := store.Restore(s.Ledger); err != nil {
		t.Fatal(err)
	}
	s.View.Now, s.View.Self = s.Now, s.Self
	store.View(func(st *ledger.State, _ ledger.Position) {
		p := recovery.NewPredictor(st, s.View, s.Recovery, f).Predict(s.Host, cause, []haven.HostID{s.Host})
		r = p.RouteOf(web)
	})
	return r
}

// A drill runs the real detector and recovery, so it checks the predictor's shortcuts.
func TestDrillAgreesWithPrediction(t *testing.T) {
	armed := haven.Watchdog{Bound: 40 * time.Second, Stores: []string{"s"}}
	watchdog := ledger.DeclareWatchdog{Host: "c", Boot: "boot-c", State: "s-c", Incarnation: 1, Number: 1, Watchdog: armed}
	for state, commands := range map[string][]ledger.Command{
		"BMC only":    nil,
		"watchdog":    {watchdog},
		"disarmed":    {watchdog, ledger.SetArmed{By: "admin", At: time.Unix(1, 0)}},
		"maintenance": {watchdog, ledger.SetMaintenance{Host: "c", On: true, By: "admin", At: time.Unix(1, 0)}},
	} {
		for name, change := range map[string]func(*Scene){
			"defaults":               func(*Scene) {},
			"untrusted":              func(s *Scene) { s.Devices[0].Trusted = false },
			"action none":            func(s *Scene) { s.Recovery.Action = haven.ActionNone },
			"kdump":                  func(s *Scene) { s.Recovery.DumpWait = 20 * time.Second },
			"no store":               func(s *Scene) { s.Detector.Stores, s.DisksIdle = 0, 26*time.Second },
			"no store, disks unseen": func(s *Scene) { s.Detector.Stores = 0 },
		} {
			s := newScene(t, commands...)
			if s.Devices[0].BMC = true; len(commands) > 0 {
				s.WatchdogDeadline = fencing.WatchdogWait(armed.Bound)
			}
			change(&s)
			for _, cause := range recovery.Causes() {
				simulated, err := Simulate(t.Context(), s, cause)
				if err != nil {
					t.Fatal(err)
				}
				predicted, runs := predict(t, s, cause), len(simulated.VMs) == 1 && simulated.VMs[0].To != ""
				if predicted.Obstacles.Clear() != haven.TriOf(runs) || runs && (predicted.Proof != simulated.Proof || (predicted.After-simulated.Proved).Abs() > 2*time.Second) {
					t.Errorf("%s, %s, %s: predicted %+v; simulated %s after %s, held by %q", state, name, cause, predicted, simulated.Proof, simulated.Proved, simulated.Held)
				}
			}
		}
	}
}
