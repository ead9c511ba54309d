package rollout

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
)

var lan = gueststatus.Path{Network: haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}, Family: gueststatus.IPv4}

// withWeb returns a site at level 8 whose roll of a has reached a step, and in which web runs on a host.
func withWeb(t *testing.T, step ledger.RollStep, host haven.HostID, inUse bool) site {
	s := rollingAt(t, step)
	s.Level = ledger.GuestStatusLevel
	vm := &ledger.VM{ID: "web", Name: "web", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, Owner: host, OwnerBoot: "1", Epoch: 1}
	if inUse {
		vm.Baseline.Flows = []gueststatus.Flow{{Path: lan}}
	}
	s.VMs[vm.ID] = vm
	return s
}

func (s site) migrateWeb(to haven.HostID, request ledger.MigrationRequest) {
	s.t.Helper()
	vm := s.VMs["web"]
	s.f.Now = s.f.Now.Add(time.Second)
	m := ledger.Migration{N: int(vm.Epoch), From: vm.Owner, FromBoot: "1", To: to, ToBoot: "1", Request: request, BegunAt: s.f.Now}
	s.apply(ledger.BeginMigration{VM: vm.ID, Epoch: vm.Epoch, Migration: m})
	absent := []ledger.Absence{{Host: vm.Owner, Boot: "1", Via: "inventory"}}
	s.apply(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: to, Boot: "1", Absent: absent, At: s.f.Now})
}

func (s site) webIs(result gueststatus.Result) {
	s.t.Helper()
	record := ledger.RecordGuest{VM: "web", Epoch: s.VMs["web"].Epoch, Result: result, At: s.f.Now}
	if result == gueststatus.ResultCutOff {
		record.CutOff = lan
	}
	s.apply(record)
}

// expectWait checks that the roll waits with a text, whoever is master, and does nothing.
func (s site) expectWait(text string) {
	s.t.Helper()
	for _, s.f.MasterFor = range []time.Duration{0, time.Hour} {
		if d := StepRoll(s.State, s.f); d.Command != nil || d.Action != Nothing || !strings.Contains(d.Waiting, text) {
			s.t.Fatalf("got %+v, want a wait with %q", d, text)
		}
	}
}

func (s site) expectPause(text string) {
	s.t.Helper()
	s.expectWait(text)
	s.f.Now = s.f.Now.Add(stallTimeout)
	s.apply(StepRoll(s.State, s.f).Command)
	if s.Rollout.State != ledger.RollPaused || !strings.Contains(s.Rollout.Why, text) {
		s.t.Fatalf("got %+v, want a pause with %q", s.Rollout.RollProgress, text)
	}
}

func (s site) expectStep(step ledger.RollStep) {
	s.t.Helper()
	d := StepRoll(s.State, s.f)
	if next, ok := d.Command.(ledger.AdvanceRoll); !ok || next.Step != step || next.State == ledger.RollPaused {
		s.t.Fatalf("got %+v, want the step %q", d, step)
	}
}

var (
	forDrain  = ledger.MigrationRequest{Cause: ledger.MoveMaintenance}
	forCutOff = ledger.MigrationRequest{Cause: ledger.MoveNetwork, CutOff: true}
)

func TestRollDoesNotWaitForAQuietGuest(t *testing.T) {
	s := withWeb(t, ledger.RollDrain, "a", false)
	s.migrateWeb("b", forDrain)
	s.expectStep(ledger.RollRun)
}

func TestRollWaitsUntilAMovedGuestWorks(t *testing.T) {
	s := withWeb(t, ledger.RollDrain, "a", true)
	s.migrateWeb("b", forDrain)
	s.f.Now = s.f.Now.Add(2 * stallTimeout)
	s.expectWait("web has not shown yet that it can be reached on b")
	s.webIs(gueststatus.ResultCutOff)
	s.expectWait("web is cut off from bridge br0 (IPv4) on b. Haven is about to move it")
	s.migrateWeb("c", forCutOff)
	s.expectWait("can be reached on c")
	s.webIs(gueststatus.ResultWorks)
	s.expectStep(ledger.RollRun)
}

func TestRollPausesForAGuestThatStaysCutOff(t *testing.T) {
	s := withWeb(t, ledger.RollDrain, "a", true)
	s.migrateWeb("b", forDrain)
	s.webIs(gueststatus.ResultCutOff)
	s.migrateWeb("c", forCutOff)
	s.webIs(gueststatus.ResultCutOff)
	s.expectPause("haven vm set web network_lost=ignore")
	s.webIs(gueststatus.ResultCannotTell)
	s.control(Resume)
	s.expectStep(ledger.RollRun)
}

func TestRollRebootsNoHostWhileAGuestIsCutOffLater(t *testing.T) {
	s := withWeb(t, ledger.RollReboot, "a", true)
	s.migrateWeb("b", forDrain)
	s.webIs(gueststatus.ResultWorks)
	if d := StepRoll(s.State, s.f); d.Action != Reboot {
		t.Fatalf("got %+v", d)
	}
	s.apply(ledger.RecordGuest{VM: "web", Epoch: 2, CutOff: lan, At: s.f.Now})
	s.expectPause("web is cut off")
}

func TestRollPausesIfAnUpdatedHostCutsAGuestOff(t *testing.T) {
	s := withWeb(t, ledger.RollReturn, "b", true)
	s.migrateWeb("a", ledger.MigrationRequest{Cause: ledger.MoveBack})
	s.expectWait("can be reached on a")
	s.webIs(gueststatus.ResultCutOff)
	s.migrateWeb("b", forCutOff)
	s.webIs(gueststatus.ResultWorks)
	s.expectPause("web was cut off from bridge br0 when it returned")
	s.control(Resume)
	s.expectStep("")
}
