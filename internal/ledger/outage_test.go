package ledger

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestOutageBeginsWhenTheHostFallsSilent(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 3, 1, 12, minute, 0, 0, time.UTC) }
	decided := func(minute int, to haven.Verdict) Decision {
		return Decision{At: at(minute), Host: "a", Boot: "b", To: to}
	}
	for _, tt := range []struct {
		name      string
		by        FreedBy
		incident  haven.IncidentID
		decisions []Decision
		want      int
	}{
		{"power loss", FreedByProof, "i", []Decision{decided(0, haven.VerdictHealthy), decided(11, haven.VerdictDead)}, 10},
		{"no decision on record", FreedByProof, "i", nil, 10},
		{"its VMs ran on without an agent", FreedByProof, "i", []Decision{decided(11, haven.VerdictAgentDown), decided(25, haven.VerdictFailed)}, 25},
		{"alive until it was fenced", FreedByFence, "i", []Decision{decided(11, haven.VerdictIsolated)}, 30},
		{"clean reboot", FreedByReboot, "", []Decision{decided(0, haven.VerdictHealthy), decided(27, haven.VerdictShutdown)}, 27},
		{"the VM crashed", FreedByGone, "", nil, 30},
	} {
		s := New("lab")
		s.Level, s.Decisions, s.Incidents["i"] = outagesLevel, tt.decisions, &Incident{SuspectedAt: at(10), OpenedAt: at(11)}
		vm := &VM{Phase: PhaseOwned}
		s.beginOutage(vm, Freed{By: tt.by, Host: "a", Boot: "b", At: at(30)}, tt.incident)
		if len(vm.Outages) != 1 || !vm.Outages[0].From.Equal(at(tt.want)) {
			t.Errorf("%s: %+v, want it to begin at minute %d", tt.name, vm.Outages, tt.want)
		}
	}
}

func TestFailedAt(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 3, 1, 12, minute, 0, 0, time.UTC) }
	for name, tt := range map[string]struct {
		verdicts []haven.Verdict // one every ten minutes; the proof is at minute 15
		want     time.Time
	}{
		"failed from the start": {[]haven.Verdict{haven.VerdictFailed}, time.Time{}},
		"agent down at first":   {[]haven.Verdict{haven.VerdictAgentDown, haven.VerdictFailed}, at(10)},
		"life after the proof":  {[]haven.Verdict{haven.VerdictAgentDown, haven.VerdictFailed, haven.VerdictStorageLost}, at(10)},
	} {
		s := New("lab")
		for i, v := range tt.verdicts {
			s.Decisions = append(s.Decisions, Decision{At: at(10 * i), Host: "a", To: v})
		}
		in := &Incident{Host: "a", Verdict: haven.VerdictFailed, OpenedAt: at(0), Proof: &haven.Proof{At: at(15)}}
		if got := s.FailedAt(in, at(59)); !got.Equal(tt.want) {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

func TestOutagesAreBounded(t *testing.T) {
	s, vm, now := New("lab"), &VM{Phase: PhaseOwned}, time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	s.beginOutage(vm, Freed{By: FreedByGone, Host: "a", At: now}, "")
	if len(vm.Outages) != 0 {
		t.Fatalf("below level %d: %+v", outagesLevel, vm.Outages)
	}
	s.Level = outagesLevel
	for range MaxOutages + 3 {
		now = now.Add(time.Hour)
		s.beginOutage(vm, Freed{By: FreedByGone, Host: "a", At: now}, "")
		vm.endOutage("b", now.Add(time.Second))
		vm.endOutage("c", now.Add(time.Minute)) // a later migration
	}
	if last := vm.Outages[len(vm.Outages)-1]; len(vm.Outages) != MaxOutages || last.To != "b" || !last.Until.Equal(now.Add(time.Second)) {
		t.Errorf("%d outages, the last %+v", len(vm.Outages), last)
	}
}

func TestVMThatAMigrationLostWentDownMigrating(t *testing.T) {
	ended := time.Unix(1000, 0)
	open := Outage{Boot: "boot-1"}
	overAt := func(at time.Time) Outage { return Outage{Boot: "boot-1", To: "a", Until: at} }
	for name, tc := range map[string]struct {
		result  MoveResult
		outages []Outage
		want    bool
	}{
		"lost":                       {MoveLost, []Outage{open}, true},
		"lost after an older outage": {MoveLost, []Outage{overAt(ended.Add(-time.Hour)), open}, true},
		"restarted":                  {MoveLost, []Outage{overAt(ended.Add(time.Second))}, false},
		"restarted, and down again":  {MoveLost, []Outage{overAt(ended.Add(time.Second)), open}, false},
		"down in a later boot":       {MoveLost, []Outage{{Boot: "boot-2"}}, false},
		"stayed on its host":         {MoveFailed, []Outage{open}, false},
	} {
		vm := VM{Outages: tc.outages, Migration: &Migration{FromBoot: "boot-1", Result: tc.result, EndedAt: ended}}
		if got := vm.WentDownMigrating(); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}
