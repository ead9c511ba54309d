package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// quietPair is the hosts a and b, with one VM that runs on a and prefers b.
type quietPair struct {
	s   *ledger.State
	in  Input
	cfg Config
	vm  *ledger.VM
}

func newQuietPair() *quietPair {
	p := &quietPair{
		s: ledger.New("c"), cfg: Config{FailbackDelay: 10 * time.Minute},
		in: Input{Now: time.Unix(1e9, 0), Term: haven.Term{Generation: 1, Term: 1}, Hosts: map[haven.HostID]HostView{}},
		vm: &ledger.VM{ID: "vm", Name: "vm", Owner: "a", MemoryMiB: 100, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning},
	}
	p.s.Level, p.s.VMs["vm"], p.vm.Facts.Policy.PreferredHosts = ledger.Newest, p.vm, []haven.HostID{"b"}
	for id, vms := range map[haven.HostID][]haven.VMInfo{"a": {{ID: "vm", State: haven.VMRunning, MemoryMiB: 100}}, "b": nil} {
		p.s.Hosts[id] = &ledger.Host{ID: id, Boot: "boot", Generation: p.s.Generation}
		p.in.Hosts[id] = HostView{
			Verdict: haven.VerdictHealthy, Connected: true, RawInventory: haven.Inventory{Complete: true, VMs: vms},
			Load: haven.HostLoad{MemoryMiB: 1000, MemoryFreeMiB: 900, CPUs: 1},
		}
	}
	return p
}

// checkOnlyUnchanged checks that something holds for a new pair, and not after any of the changes.
func checkOnlyUnchanged(t *testing.T, holds func(p *quietPair, change func()) bool, changes map[string]func(*quietPair)) {
	t.Helper()
	changes["unchanged"] = func(*quietPair) {}
	for name, change := range changes {
		p := newQuietPair()
		if got := holds(p, func() { change(p) }); got != (name == "unchanged") {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestRebalanceSkipsVMsThatShouldNotMove(t *testing.T) {
	checkOnlyUnchanged(t, func(p *quietPair, change func()) bool {
		change()
		return len(vmrestart.Rebalance(NewPlanningInput(p.s, p.in, p.cfg).Balance(p.s, p.in, p.cfg, 1)).Moves) > 0
	}, map[string]func(*quietPair){
		"a pending failback": func(p *quietPair) {
			p.vm.DisplacedFrom, p.cfg.FailbackAfterFailure = &ledger.Departure{Host: "b"}, true
		},
		"failback is off":        func(p *quietPair) { p.vm.Facts.Policy.Failback = haven.FailbackOff },
		"a pending return":       func(p *quietPair) { p.vm.ReturnTo = &ledger.Departure{Host: "b"} },
		"lost its network there": func(p *quietPair) { p.vm.LostNetwork = &ledger.Departure{Host: "b", At: p.in.Now} },
		"an operator's request":  func(p *quietPair) { p.vm.MoveRequest = &ledger.MoveRequest{} },
		"paused":                 func(p *quietPair) { p.in.Hosts["a"].RawInventory.VMs[0].State = haven.VMPaused },
		"target in maintenance":  func(p *quietPair) { p.s.Hosts["b"].Maintenance = &ledger.Maintenance{} },
	})
}

func TestRebalanceMovesOnlyWithAValidApproval(t *testing.T) {
	checkOnlyUnchanged(t, func(p *quietPair, change func()) bool {
		p.s.Rebalance = &ledger.Rebalance{N: 1, Moves: []ledger.RebalanceMove{{VM: "vm", From: "a", To: "b"}}, ApprovedIn: p.in.Term, ApprovedAt: p.in.Now}
		change()
		want, ok := dryRun(p.s, p.in, p.cfg).migrations.requestFor(p.s, p.vm)
		return ok && want.to == "b"
	}, map[string]func(*quietPair){
		"another term": func(p *quietPair) { p.in.Term.Term++ },
		"an old check": func(p *quietPair) { p.in.Now = p.in.Now.Add(approvalLasts) },
		"cancelled":    func(p *quietPair) { p.s.Rebalance.StopReason = "cancelled" },
		"an incident":  func(p *quietPair) { p.s.Incidents["i"] = &ledger.Incident{} },
		"a roll": func(p *quietPair) {
			p.s.Rollout = &ledger.Rollout{State: ledger.RollPaused}
		},
	})
}

func TestAutomaticRebalanceWaitsForAQuietCluster(t *testing.T) {
	checkOnlyUnchanged(t, func(p *quietPair, change func()) bool {
		var c RebalanceClock
		c.AutoDue(p.s, p.in, p.cfg)
		p.in.Now = p.in.Now.Add(p.cfg.FailbackDelay + failbackLead)
		change()
		return c.AutoDue(p.s, p.in, p.cfg)
	}, map[string]func(*quietPair){
		"failback goes first": func(p *quietPair) { p.in.Now = p.in.Now.Add(-failbackLead) },
		"a host has gone":     func(p *quietPair) { delete(p.in.Hosts, "b") },
		"a migration":         func(p *quietPair) { p.vm.Migrating = true },
		"disarmed":            func(p *quietPair) { p.s.Disarm = &ledger.Disarm{} },
		"a cancelled run": func(p *quietPair) {
			p.s.Rebalance = &ledger.Rebalance{StopReason: "cancelled", EndedAt: p.in.Now.Add(-stoppedPause / 2)}
		},
	})
}

func TestOnlyLastingLoadCountsAsCPUPressure(t *testing.T) {
	checkOnlyUnchanged(t, func(p *quietPair, change func()) bool {
		view := p.in.Hosts["a"]
		view.Usage = &usage.Report{Full: true, Mean: 900, Latest: 900, Other: 400, VMs: map[haven.VMID]int{"vm": 500}}
		p.in.Hosts["a"] = view
		change()
		return NewPlanningInput(p.s, p.in, p.cfg).Balance(p.s, p.in, p.cfg, 1).Hosts[0].CPUPressure
	}, map[string]func(*quietPair){
		"a restarted agent":    func(p *quietPair) { p.in.Hosts["a"].Usage.Full = false },
		"a peak":               func(p *quietPair) { p.in.Hosts["a"].Usage.Mean = 800 },
		"the load has ended":   func(p *quietPair) { p.in.Hosts["a"].Usage.Latest = 100 },
		"a VM has just left":   func(p *quietPair) { p.in.Hosts["a"].Usage.VMs["gone"] = 100 },
		"the busy VM has left": func(p *quietPair) { p.in.Hosts["a"].Usage.VMs["vm"] = 100 },
	})
}

func TestVMThatIsNotMeasuredYetCountsInFull(t *testing.T) {
	p := newQuietPair()
	view := p.in.Hosts["a"]
	view.Usage = &usage.Report{Latest: 300, Other: 100, AvailableMiB: 800, VMs: map[haven.VMID]int{"vm": 150}}
	view.RawInventory.VMs = append(view.RawInventory.VMs, haven.VMInfo{ID: "new", State: haven.VMRunning, MemoryMiB: 200, VCPUs: 2})
	p.in.Hosts["a"] = view
	h := NewPlanningInput(p.s, p.in, p.cfg).Balance(p.s, p.in, p.cfg, 1).Hosts[0]
	if h.Measured || !h.Bounded || h.MilliCPU != 2300 || h.SpareMiB != 500 {
		t.Errorf("got %+v", h)
	}
}

func TestRebalanceYieldsToARestart(t *testing.T) {
	for _, reason := range []string{haven.HoldCapacity, haven.HoldNoHost} {
		for after, want := range map[time.Duration]bool{time.Second: true, -time.Hour: false} {
			p := newQuietPair()
			p.s.Rebalance = &ledger.Rebalance{N: 1, At: p.in.Now, Moves: []ledger.RebalanceMove{{VM: "vm", From: "a", To: "b"}}}
			p.s.VMs["down"] = &ledger.VM{ID: "down", Hold: haven.Hold{Reason: reason, Since: p.in.Now.Add(after)}}
			mig := &ledger.Migration{From: "a", To: "b", BegunAt: p.in.Now, Request: ledger.MigrationRequest{Cause: ledger.MoveRebalance, Since: p.in.Now}}
			if got := dryRun(p.s, p.in, p.cfg).migrations.withdrawn(p.s, p.vm, mig); got != want {
				t.Errorf("a hold %s from %s after its start cancels the migration: %t", reason, after, got)
			}
		}
	}
}

func TestRestoreStopsRebalance(t *testing.T) {
	s := ledger.New("c")
	s.Rebalance = &ledger.Rebalance{N: 1, Moves: []ledger.RebalanceMove{{VM: "vm", From: "a", To: "b"}}}
	if err := s.Apply(ledger.Found{Cluster: "c", Generation: 2, By: "op"}, ledger.Position{}); err != nil || s.Rebalance.StopReason != "the ledger was restored" {
		t.Errorf("got %+v, %v", s.Rebalance, err)
	}
}

func TestSpreadLeavesWhatARebalanceHasPlaced(t *testing.T) {
	checkOnlyUnchanged(t, func(p *quietPair, change func()) bool {
		request := ledger.MigrationRequest{Cause: ledger.MoveRebalance}
		p.vm.Migration = &ledger.Migration{From: "b", To: "a", Request: request, Result: ledger.MoveDone, BegunAt: p.in.Now.Add(-RebalanceCooldown)}
		change()
		return !NewPlanningInput(p.s, p.in, p.cfg).Balance(p.s, p.in, p.cfg, 1).VMs[0].NoSpread
	}, map[string]func(*quietPair){
		"it was moved for load": func(p *quietPair) { p.vm.Migration.Request.ForLoad = true },
		"it was moved just now": func(p *quietPair) { p.vm.Migration.BegunAt = p.in.Now },
	})
}

func TestBalanceHasUnprotectedVMsAndPendingReturns(t *testing.T) {
	p := newQuietPair()
	p.vm.ReturnTo = &ledger.Departure{Host: "b"}
	view := p.in.Hosts["a"]
	view.RawInventory.VMs = append(view.RawInventory.VMs, haven.VMInfo{ID: "other", State: haven.VMRunning, MemoryMiB: 30})
	p.in.Hosts["a"] = view
	b := NewPlanningInput(p.s, p.in, p.cfg).Balance(p.s, p.in, p.cfg, 1)
	if vm := b.VMs[0]; b.Hosts[0].OtherVMsMiB != 30 || !vm.Fixed || len(vm.ReturnsTo) != 1 || vm.ReturnsTo[0] != "b" {
		t.Errorf("got %+v", b)
	}
}
