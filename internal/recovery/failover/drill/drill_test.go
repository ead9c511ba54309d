package drill

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const web = haven.VMID("00000000-0000-4000-8000-000000000001")

// begin is when a failure begins, long after the start-up grace.
const begin = 10 * time.Minute

func bootOf(id haven.HostID) haven.BootID { return haven.BootID("boot-" + id) }

// evidence returns the evidence of three healthy hosts, as a sees it.
func evidence(at time.Duration) detector.Input {
	in := detector.Input{Self: detector.Self{Host: "a", Master: true}}
	ids := []haven.HostID{"a", "b", "c"}
	for _, id := range ids {
		in.Observers = append(in.Observers, detector.Observer{Host: id, At: at, Majority: haven.Yes, LoopOK: haven.Yes, Stores: []detector.StoreView{{Store: "s", OwnBack: haven.Yes, Others: haven.Yes}}})
		h := detector.Host{
			ID: id, Configured: true, Boot: bootOf(id), Gossip: detector.Gossip{State: detector.GossipAlive},
			Report: detector.Report{Heard: true, At: at, Boot: bootOf(id), Expected: true},
		}
		for _, w := range []detector.Writer{detector.WriterAgent, detector.WriterHelper} {
			h.Heartbeats = append(h.Heartbeats, detector.Heartbeat{
				Store: "s", Writer: w, Reader: "a", ReadAt: at, Moving: haven.Yes, Changed: true, ChangedAt: at, Boot: bootOf(id), Interval: time.Second, Isolated: haven.No, SeesOthers: haven.Yes,
			})
		}
		in.Hosts = append(in.Hosts, h)
	}
	return in
}

// newScene returns a cluster of three hosts, of which c runs a VM and has a working BMC.
func newScene(t testing.TB, more ...ledger.Command) Scene {
	t.Helper()
	return sceneWithNeeds(t, haven.VMNeeds{}, more...)
}

func sceneWithNeeds(t testing.TB, needs haven.VMNeeds, more ...ledger.Command) Scene {
	t.Helper()
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	s := Scene{
		Host: "c", Self: "a", Term: haven.Term{Generation: 1, Term: 1}, At: begin, Now: start, Detector: detector.Normal(), Evidence: evidence(begin),
		Recovery: recovery.Config{
			Action: haven.ActionOff, Hosts: map[haven.HostID]recovery.HostConfig{"a": {HasFenceDevice: true}, "b": {HasFenceDevice: true}, "c": {HasFenceDevice: true}},
			PowerOffLimit: fencing.Limit{Count: 3, Window: time.Hour}, ReportAfter: 3 * time.Second, ReturnAfter: 5 * time.Second, AbsenceAge: 2 * time.Second, UnknownAfter: 10 * time.Second,
			Limits: vmrestart.PlanLimits{StartsPerHost: 2}, ProtectAll: true,
		},
		View:         recovery.Input{Hosts: map[haven.HostID]recovery.HostView{}},
		Neighbours:   []Neighbour{{"b", 10 * time.Millisecond}},
		Devices:      []Device{{Device: "bmc", Answers: true, Took: 50 * time.Millisecond, Trusted: true, GUID: haven.Yes}},
		ProbeTimeout: time.Second, ProbeAfterOff: 400 * time.Millisecond, GossipDead: 6 * time.Second,
		Fence: 4 * time.Second, Start: 2 * time.Second, RequestTime: 20 * time.Millisecond,
		CheckDisks: func(_ context.Context, _ haven.HostID, disks []string) ([]haven.Tri, time.Duration, error) {
			return slices.Repeat([]haven.Tri{haven.Yes}, len(disks)), time.Millisecond, nil
		},
	}
	at := func(d time.Duration) time.Time { return s.Now.Add(d - s.At) }
	hold := func(h detector.Hold) haven.Hold {
		return haven.Hold{Reason: h.Reason, Detail: h.Detail, Since: at(h.Since)}
	}
	s.ClusterHolds = func(_ time.Time, out detector.Output) (all []haven.Hold) {
		for _, h := range out.Holds {
			all = append(all, hold(h))
		}
		return all
	}
	s.HostView = func(now time.Time, j detector.HostResult) recovery.HostView {
		v := recovery.HostView{Verdict: j.Verdict, Explanation: j.Why, Hold: hold(j.Hold), Off: j.PowerOff}
		if !j.MayFence() {
			v.NoFenceReason = "withheld: " + j.NoFence
		}
		if j.Suspected {
			v.SuspectedFor = now.Sub(at(j.SuspectedSince))
		}
		return v
	}
	machine, err := detector.New(s.Detector)
	if err != nil {
		t.Fatal(err)
	}
	for d := time.Duration(0); d <= begin; d += 500 * time.Millisecond {
		machine.Step(d, evidence(d))
	}
	s.DetectorState = machine.Snapshot()

	definition, err := new(ledger.Packer).Pack([]byte("<domain/>"))
	if err != nil {
		t.Fatal(err)
	}
	cmds := []ledger.Command{ledger.Found{Cluster: "lab", Generation: 1, By: "a", At: start.Add(-time.Hour)}, ledger.RaiseLevel{Level: ledger.MinLevel}}
	info := haven.VMInfo{ID: web, Name: "web", State: haven.VMRunning, Persistent: true, MemoryMiB: 512, VCPUs: 1, DefinitionSHA: definition.SHA}
	for _, id := range []haven.HostID{"a", "b", "c"} {
		cmds = append(cmds, ledger.RegisterHost{Host: id, Boot: bootOf(id), State: haven.StateID("s-" + id), Incarnation: 1, Level: ledger.Newest, At: start.Add(-time.Hour)})
		v := recovery.HostView{
			Boot: bootOf(id), Verdict: haven.VerdictHealthy, Connected: true, RawInventory: haven.Inventory{Host: id, Boot: bootOf(id), Complete: true},
			Load: haven.HostLoad{MemoryMiB: 8192, MemoryFreeMiB: 8192, CPUs: 8},
		}
		if id == "c" {
			v.RawInventory.VMs = []haven.VMInfo{info}
		}
		s.View.Hosts[id] = v
	}
	cmds = append(cmds, ledger.ProtectVM{VM: web, Name: "web", Host: "c", Boot: "boot-c", MemoryMiB: 512, VCPUs: 1, Definition: definition, Facts: haven.VMFacts{Version: haven.FactsVersion, Needs: needs}})
	store := ledger.NewStore()
	for i, c := range append(cmds, more...) {
		data, err := ledger.Encode(c)
		if err != nil {
			t.Fatal(err)
		}
		if results, ok := store.Apply(uint64(i+1), 1, data).([]error); !ok || results[0] != nil {
			t.Fatalf("%T: %v", c, results)
		}
	}
	if s.Ledger, err = store.Snapshot(); err != nil {
		t.Fatal(err)
	}
	return s
}

// A drill shows what the detector and the recovery would do: each way to a proof, and each thing that can be missing for
// one.
func TestDrillShowsTheProofOrTheHold(t *testing.T) {
	tests := []struct {
		name     string
		cause    recovery.Cause
		change   func(*Scene)
		more     []ledger.Command
		runs     bool
		from, to time.Duration // when it runs
		held     string
	}{
		{name: "power lost", cause: recovery.PowerLost, runs: true, from: 3 * time.Second, to: 7 * time.Second},
		{name: "hung", cause: recovery.Hung, runs: true, from: 14 * time.Second, to: 25 * time.Second},
		{name: "hung, kdump", cause: recovery.Hung, change: func(s *Scene) { s.Recovery.DumpWait = 4 * time.Minute }, runs: true, from: 4 * time.Minute, to: 5 * time.Minute},
		{name: "hung, slow BMC", cause: recovery.Hung, change: func(s *Scene) { s.Fence = 20 * time.Second }, runs: true, from: 30 * time.Second, to: 41 * time.Second},
		{name: "power lost, BMC lost too", cause: recovery.PowerLost, change: func(s *Scene) { s.Devices[0].Answers = false }, held: haven.HoldFenceBlocked},
		{
			name: "power lost, BMC lost too, watchdog", cause: recovery.PowerLost, change: func(s *Scene) { s.Devices[0].Answers, s.WatchdogDeadline = false, 43*time.Second },
			more: []ledger.Command{ledger.DeclareWatchdog{Host: "c", Boot: "boot-c", State: "s-c", Incarnation: 1, Number: 1, Watchdog: haven.Watchdog{Bound: 40 * time.Second, Stores: []string{"s"}}}}, runs: true, from: 43 * time.Second, to: 50 * time.Second,
		},
		{name: "hung, no proof by the BMC", cause: recovery.Hung, change: func(s *Scene) { s.Devices[0].Trusted = false }, held: haven.HoldFenceBlocked},
		{name: "disarmed", cause: recovery.Hung, more: []ledger.Command{ledger.SetArmed{By: "maria", Reason: "test", At: time.Now()}}, held: haven.HoldDisarmed},
		{name: "no room", cause: recovery.PowerLost, change: func(s *Scene) {
			for _, id := range []haven.HostID{"a", "b"} {
				v := s.View.Hosts[id]
				v.Load.MemoryFreeMiB = 100
				s.View.Hosts[id] = v
			}
		}, held: haven.HoldCapacity},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newScene(t, tt.more...)
			if tt.change != nil {
				tt.change(&s)
			}
			r, err := Simulate(t.Context(), s, tt.cause)
			if err != nil {
				t.Fatal(err)
			}
			for _, step := range r.Steps {
				t.Logf("%6.1f %s", step.After.Seconds(), step.What)
			}
			if len(r.VMs) != 1 || (r.VMs[0].To != "") != tt.runs {
				t.Fatalf("VMs %+v, held %q", r.VMs, r.Held)
			}
			vm := r.VMs[0]
			if tt.runs && (vm.RunsAfter < tt.from || vm.RunsAfter > tt.to || len(r.Held) > 0) {
				t.Errorf("it runs after %v, want %v to %v; held %q", vm.RunsAfter, tt.from, tt.to, r.Held)
			}
			if held := strings.Join(append(r.Held, vm.Hold.Reason), "; "); !tt.runs && !strings.Contains(held, tt.held) {
				t.Errorf("held %q, want %s", held, tt.held)
			}
		})
	}
}

func TestDrillWaitsForTheDeadHostsLocks(t *testing.T) {
	const second = time.Second
	tests := []struct {
		name     string
		cause    recovery.Cause
		lock     Lock
		from, to time.Duration // when the VM runs; 0: never
	}{
		{"lease", recovery.PowerLost, Lock{Wait: 90 * second}, 92 * second, 97 * second},
		{"lease of a hung host", recovery.Hung, Lock{Wait: 90 * second}, 102 * second, 120 * second},
		{"lease beyond the quick retries", recovery.PowerLost, Lock{Wait: 300 * second}, 302 * second, 480 * second},
		{"release step", recovery.Hung, Lock{Wait: 3 * second, Released: true}, 17 * second, 28 * second},
		{"no end", recovery.PowerLost, Lock{Forever: true}, 0, 0},
		{"another VM's", recovery.PowerLost, Lock{Forever: true, VMs: []haven.VMID{"other"}}, 3 * second, 7 * second},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newScene(t)
			if tt.lock.Place = "/mnt/vms"; tt.lock.VMs == nil {
				tt.lock.VMs = []haven.VMID{web}
			}
			s.Locks = []Lock{tt.lock}
			r, err := Simulate(t.Context(), s, tt.cause)
			if err != nil || len(r.VMs) != 1 {
				t.Fatalf("%+v, %v", r, err)
			}
			for _, step := range r.Steps {
				t.Logf("%6.1f %s", step.After.Seconds(), step.What)
			}
			vm := r.VMs[0]
			if vm.RunsAfter < tt.from || vm.RunsAfter > tt.to {
				t.Errorf("it runs after %v, want %v to %v: %+v", vm.RunsAfter, tt.from, tt.to, vm)
			}
			if tt.to == 0 && (vm.To != "" || vm.Hold.Reason != haven.HoldLocked || !strings.Contains(vm.Hold.Detail, "/mnt/vms")) {
				t.Errorf("want it held for the locks on /mnt/vms: %+v", vm)
			}
			if len(r.Steps) > 15 {
				t.Errorf("%d steps: refused starts must not fill the timeline", len(r.Steps))
			}
			ends := slices.ContainsFunc(r.Steps, func(s Step) bool { return strings.HasSuffix(s.What, "/mnt/vms end") })
			if ends == tt.lock.Forever {
				t.Errorf("the timeline shows the end of the locks: %v", ends)
			}
		})
	}
}

func TestCancelledDrillHasNoResult(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if r, err := Simulate(ctx, newScene(t), recovery.Hung); err == nil {
		t.Errorf("got %+v", r)
	}
}
