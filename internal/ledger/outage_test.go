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
		"writes were seen late": {[]haven.Verdict{haven.VerdictUnreachable, haven.VerdictFailed}, time.Time{}},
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
	for range formerMaxOutages + 3 {
		now = now.Add(time.Hour)
		s.beginOutage(vm, Freed{By: FreedByGone, Host: "a", At: now}, "")
		vm.endOutage("b", now.Add(time.Second))
		vm.endOutage("c", now.Add(time.Minute)) // a later migration
	}
	if last := vm.Outages[len(vm.Outages)-1]; len(vm.Outages) != formerMaxOutages || last.To != "b" || !last.Until.Equal(now.Add(time.Second)) {
		t.Errorf("%d outages, the last %+v", len(vm.Outages), last)
	}
	s.Level = OutageRangeLevel
	for range MaxOutages {
		s.beginOutage(vm, Freed{By: FreedByGone, Host: "a", At: now}, "")
	}
	if len(vm.Outages) != MaxOutages {
		t.Errorf("%d outages at level %d, want %d", len(vm.Outages), s.Level, MaxOutages)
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

func TestSilenceBeginsAfterTheLastSignOfLife(t *testing.T) {
	const lost, healthy, suspect = haven.VerdictStorageLost, haven.VerdictHealthy, haven.VerdictSuspect
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	for name, tt := range map[string]struct {
		verdicts []haven.Verdict // at 10, 20 and 30
		opened   int
		want     time.Time
	}{
		"it had recovered":       {[]haven.Verdict{lost, healthy, suspect}, 10, at(30)},
		"it is alive":            {[]haven.Verdict{healthy, lost}, 25, time.Time{}},
		"it was alive at first":  {[]haven.Verdict{healthy, lost, suspect}, 25, at(30)},
		"there was no master":    {[]haven.Verdict{healthy, healthy, suspect}, 22, at(22)},
		"no verdict is recorded": {nil, 22, at(22)},
	} {
		s := New("lab")
		for i, to := range tt.verdicts {
			s.Decisions = append(s.Decisions, Decision{Host: "a", At: at(10 + 10*i), To: to})
		}
		silent := func(d Decision) bool { return d.To == suspect }
		if got := s.SilentSince(HostBoot{Host: "a"}, &Incident{OpenedAt: at(tt.opened)}, at(40), silent); !got.Equal(tt.want) {
			t.Errorf("%s: silent since %s, want %s", name, got, tt.want)
		}
	}
}

// outageCommands lets the host of the unprotected vm1 fail and reboot. The VM runs again an hour later.
func outageCommands() []Command {
	again := recordOn("a")
	again.Boot, again.At = "a2", stamp.Add(time.Hour)
	reboot := register("a", "a2", "sa", 2)
	reboot.Level = Newest
	dated := UpdateOutage{VM: vm1, Noticed: stamp, LastRan: stamp.Add(-time.Minute), From: stamp.Add(-time.Second), NoMaster: true}
	return with(with(withRecorded(), lossOfA()...), dated, reboot, again)
}

func outageHistory() (all []happened) {
	protected := protect(vm1, "a", "a2")
	protected.At = stamp.Add(2 * time.Hour)
	for i, c := range with(outageCommands(), protected) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

func TestUnprotectedVMKeepsTheFailureOfItsHost(t *testing.T) {
	if vm := build(t, with(withRecorded(), lossOfA()...)...).Recorded[vm1]; len(vm.Outages) != 1 || vm.InOutage() {
		t.Fatalf("want one outage that no decision reads: %+v", vm.Outages)
	}
	protected := protect(vm1, "a", "a2")
	protected.At = stamp.Add(2 * time.Hour)
	vm := build(t, with(outageCommands(), protected)...).VMs[vm1]
	if len(vm.Outages) != 1 || !vm.OutagesCompleteSince.Equal(protected.At) {
		t.Fatalf("complete since %s: %+v", vm.OutagesCompleteSince, vm.Outages)
	}
	o := vm.Outages[0]
	if o.Until.Sub(o.Start()) != time.Hour+time.Minute || o.To != "a" || o.Incident != "i1" || !o.NoMaster || o.Due != DueNothing {
		t.Errorf("got %+v", o)
	}
}

func TestRestoreEndsTheCompleteRecord(t *testing.T) {
	protected := protect(vm1, "a", "a1")
	protected.At = stamp
	restored := stamp.Add(time.Hour)
	s := build(t, with(withRecorded(), protected, Found{Cluster: "c", Generation: 2, By: "op", At: restored})...)
	if got := s.VMs[vm1].OutagesCompleteSince; !got.Equal(restored) {
		t.Errorf("complete since %s, want %s", got, restored)
	}
}

func TestIncidentKeepsItsFirstConclusiveVerdict(t *testing.T) {
	cmds := with(withRecorded(), OpenIncident{ID: "i", Host: "a", Boot: "a1", Verdict: haven.VerdictSuspect, Entry: line("opened")})
	for _, v := range []haven.Verdict{haven.VerdictIsolated, haven.VerdictAgentDown, haven.VerdictUnknown} {
		cmds = append(cmds, NoteIncident{ID: "i", Verdict: v})
	}
	if got := build(t, cmds...).Incidents["i"].Cause; got != haven.VerdictIsolated {
		t.Errorf("the cause is %q", got)
	}
}
