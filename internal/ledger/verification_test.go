package ledger

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

var lan = gueststatus.Path{Network: haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}, Family: gueststatus.IPv4}

// inUse records that a client talks to vm1.
func inUse(epoch haven.Epoch) RecordBaseline {
	const mac = "52:54:00:00:00:01"
	flow := gueststatus.Flow{Path: lan, MAC: mac, Gap: 5 * time.Second, Peers: []string{"02:00:00:00:00:09"}}
	return RecordBaseline{VM: vm1, Epoch: epoch, Baseline: gueststatus.Baseline{MACs: []string{mac}, Sends: true, Flows: []gueststatus.Flow{flow}}}
}

func guestIs(epoch haven.Epoch, result gueststatus.Result) RecordGuest {
	c := RecordGuest{VM: vm1, Epoch: epoch, Result: result, Detail: "seen", At: stamp}
	if result == gueststatus.ResultCutOff {
		c.CutOff = lan
	}
	return c
}

// migration returns the two commands of vm1's nth migration, which begins in the given epoch.
func migration(n int, epoch haven.Epoch, from, to haven.HostID, request MigrationRequest) (BeginMigration, MoveVM) {
	begin := moving(from, haven.BootID(from+"1"), to, haven.BootID(to+"1"), n)
	begin.Epoch = epoch
	begin.Migration.Request = request
	begin.Migration.ReturnsToSource = request.Cause == MoveMaintenance
	absent := []Absence{not(from, begin.Migration.FromBoot)}
	return begin, MoveVM{VM: vm1, Epoch: epoch, Host: to, Boot: begin.Migration.ToBoot, Absent: absent, At: stamp}
}

func migrated(n int, epoch haven.Epoch, from, to haven.HostID, request MigrationRequest) []Command {
	begin, arrive := migration(n, epoch, from, to, request)
	return []Command{begin, arrive}
}

var (
	forMaintenance = MigrationRequest{Cause: MoveMaintenance, Since: stamp}
	forCutOff      = MigrationRequest{Cause: MoveNetwork, Since: stamp, CutOff: true}
)

// restartedOnB has vm1 restarted in epoch 2, and its incident closed.
func restartedOnB(level int, before ...Command) []Command {
	start := order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1"))
	start.Order.Incident, start.Displaced = "i1", true
	return with(threeAtLevel(level, before...), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"),
		start, report(vm1, 2, "b", "b1", haven.OrderStarted), CloseIncident{ID: "i1", Outcome: "done", Entry: line("closed")})
}

// movedOnToC has vm1 cut off after its restart, and migrated in epoch 3.
func movedOnToC() []Command {
	cutOff := with(restartedOnB(GuestStatusLevel, inUse(1)), guestIs(2, gueststatus.ResultCutOff))
	return with(cutOff, migrated(1, 2, "b", "c", forCutOff)...)
}

// drainedToB has vm1 moved away from a, which is in maintenance, in epoch 2.
func drainedToB(maintenance ...Command) []Command {
	return with(with(threeAtLevel(GuestStatusLevel, inUse(1)), maintenance...), migrated(1, 1, "a", "b", forMaintenance)...)
}

func TestClosedIncidentSaysWhatBecameOfItsGuests(t *testing.T) {
	s := build(t, with(movedOnToC(), guestIs(3, gueststatus.ResultWorks))...)
	want := RestartedGuest{
		VM:        vm1,
		Restarted: VerificationResult{Host: "b", Result: gueststatus.ResultCutOff, Detail: "seen"},
		Migrated:  VerificationResult{Host: "c", Result: gueststatus.ResultWorks, Detail: "seen"},
	}
	if got := s.Incidents["i1"].Restarted; !slices.Equal(got, []RestartedGuest{want}) {
		t.Errorf("the incident has %+v", got)
	}
	if entry := s.AuditLog[len(s.AuditLog)-1]; entry.Guest != want.Migrated {
		t.Errorf("the audit log has %+v", entry)
	}
	if from := s.VMs[vm1].DisplacedFrom; from == nil || from.Host != "a" {
		t.Errorf("it is to fail back to %+v", from)
	}
}

func TestMoveBeforeTheResultKeepsTheBaseline(t *testing.T) {
	s := build(t, with(restartedOnB(GuestStatusLevel, inUse(1)), migrated(1, 2, "b", "c", forMaintenance)...)...)
	if err := s.Apply(RecordBaseline{VM: vm1, Epoch: 3}, pos); !errors.Is(err, ErrRejected) || !s.VMs[vm1].AwaitsTraffic() {
		t.Errorf("replacing the baseline: %v", err)
	}
	guest := s.Incidents["i1"].RestartedGuest(vm1)
	if guest.Restarted.Result != gueststatus.ResultCannotTell || guest.Migrated != (VerificationResult{Host: "c"}) {
		t.Errorf("the incident has %+v", guest)
	}
}

func TestGuestThatMigratesBeforeItHasBootedKeepsTheTimeToBoot(t *testing.T) {
	restarted := restartedOnB(GuestStatusLevel, inUse(1))
	for name, tt := range map[string]struct {
		before  []Command
		booting bool
	}{
		"no result yet":   {restarted, true},
		"it is stuck":     {with(restarted, guestIs(2, gueststatus.ResultFails)), true},
		"it works":        {with(restarted, guestIs(2, gueststatus.ResultWorks)), false},
		"it is cut off":   {with(restarted, guestIs(2, gueststatus.ResultCutOff)), false},
		"it had no flows": {restartedOnB(GuestStatusLevel), false},
	} {
		s := build(t, with(tt.before, migrated(1, 2, "b", "c", forMaintenance)...)...)
		if got := s.VMs[vm1].CurrentVerification().Booting; got != tt.booting {
			t.Errorf("%s: booting is %t", name, got)
		}
	}
}

func TestWhichArrivalsAreVerified(t *testing.T) {
	byHand := MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1", Absent: []Absence{not("a", "a1"), not("c", "c1")}, At: stamp}
	live := byHand
	live.Live = true
	resume := order(vm1, 2, "a", "a2", not("a", "a2"), not("b", "b1"), not("c", "c1"))
	resume.Resumes = true
	resumed := threeAtLevel(GuestStatusLevel, registerNewest("a", "a2", 2), resume, report(vm1, 2, "a", "a2", haven.OrderStarted))
	for name, tt := range map[string]struct {
		cmds []Command
		want string
	}{
		"a restart":              {restartedOnB(GuestStatusLevel), "restart from a to b, by hand: false"},
		"a migration":            {drainedToB(), "migration from a to b, by hand: false"},
		"a migration by hand":    {threeAtLevel(GuestStatusLevel, live), "migration from a to b, by hand: true"},
		"a resume":               {resumed, "migration from a to a, by hand: false"},
		"a start by hand":        {threeAtLevel(GuestStatusLevel, byHand), ""},
		"a restart at level 7":   {restartedOnB(GuestStatusLevel - 1), ""},
		"a migration at level 7": {threeAtLevel(GuestStatusLevel-1, migrated(1, 1, "a", "b", forMaintenance)...), ""},
	} {
		got := ""
		if v := build(t, tt.cmds...).VMs[vm1].CurrentVerification(); v.Open() {
			got = fmt.Sprintf("%s from %s to %s, by hand: %t", v.Move, v.From, v.Host, v.ByHand)
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestMarkOfAHostThatCutAGuestOff(t *testing.T) {
	linkDown := guestIs(2, gueststatus.ResultCutOff)
	linkDown.LinkDown = true
	moveOn := migrated(1, 2, "b", "c", forCutOff)
	for name, tt := range map[string]struct {
		cmds              []Command
		marked, remembers bool
	}{
		"it has left":            {movedOnToC(), true, true},
		"it works elsewhere":     {with(movedOnToC(), guestIs(3, gueststatus.ResultWorks)), true, true},
		"it is just as cut off":  {with(movedOnToC(), guestIs(3, gueststatus.ResultCutOff)), false, false},
		"traffic reaches b":      {with(movedOnToC(), ClearCutOffMarks{Host: "b", Path: lan}), false, true},
		"it is back on b":        {with(movedOnToC(), migrated(2, 3, "c", "b", forMaintenance)...), true, false},
		"the link of b was down": {with(with(restartedOnB(GuestStatusLevel), linkDown, guestIs(2, gueststatus.ResultCutOff)), moveOn...), false, false},
		"it recovered in time": {
			with(restartedOnB(GuestStatusLevel), guestIs(2, gueststatus.ResultCutOff), moveOn[0], guestIs(2, gueststatus.ResultWorks), moveOn[1]),
			false, false,
		},
	} {
		s := build(t, tt.cmds...)
		marks, hosts := s.Hosts["b"].CutOffMarks, s.VMs[vm1].CutOffOn
		if (len(marks) > 0) != tt.marked || (len(hosts) > 0) != tt.remembers {
			t.Errorf("%s: b has %+v, and the VM %+v", name, marks, hosts)
		}
	}
}

func TestGuestReturnsOnlyToAHostThatStillWaitsForIt(t *testing.T) {
	cutOff := guestIs(2, gueststatus.ResultCutOff)
	inPlace := RecordGuest{VM: vm1, Epoch: 2, CutOff: lan, At: stamp}
	rollAt := func(revision int, step RollStep) Command {
		return AdvanceRoll{"r", RollProgress{Revision: revision, State: RollRunning, Host: "a", Step: step, Since: stamp}}
	}
	roll := []Command{BeginRoll{RollSpec{ID: "r", By: "op", At: stamp, Hosts: []haven.HostID{"a"}}}, rollAt(1, RollDrain)}
	drained := drainedToB(maintain(MaintenanceMigrate))
	for name, tt := range map[string]struct {
		cmds             []Command
		awaited, returns bool
	}{
		"it is being verified":     {drained, true, false},
		"it is cut off":            {with(drained, cutOff), true, true},
		"a roll drains the host":   {with(drainedToB(roll...), cutOff), true, true},
		"the roll has gone on":     {with(drainedToB(roll...), cutOff, rollAt(2, RollRun)), true, false},
		"it worked at first":       {with(drained, guestIs(2, gueststatus.ResultWorks), inPlace), false, false},
		"it failed at first":       {with(drained, guestIs(2, gueststatus.ResultFails), cutOff), false, false},
		"the host has rebooted":    {with(drained, cutOff, registerNewest("a", "a2", 2)), false, false},
		"the host is removed":      {with(drained, cutOff, SetRemoval{Host: "a", On: true, By: "op", At: stamp}), true, false},
		"the cluster shuts down":   {with(drained, cutOff, BeginShutdown{By: "op", At: stamp}), true, false},
		"nobody talks to it":       {with(drainedToB(maintain(MaintenanceMigrate), RecordBaseline{VM: vm1, Epoch: 1})), false, false},
		"the VMs are left instead": {with(drained, cutOff, SetMaintenance{Host: "a", On: true, By: "op", At: stamp.Add(time.Second)}), true, false},
	} {
		s := build(t, tt.cmds...)
		a := s.Hosts["a"]
		awaited := len(s.AwaitedGuests(a)) > 0
		back, _ := migration(2, 2, "b", "a", forCutOff)
		back.Migration.ToBoot = a.Boot
		if err := s.Apply(back, pos); awaited != tt.awaited || (err == nil) != tt.returns {
			t.Errorf("%s: awaited: %t; its return: %v", name, awaited, err)
		}
	}
}

func TestHostIsProtectedWhileAGuestReturns(t *testing.T) {
	s := build(t, with(drainedToB(maintain(MaintenanceMigrate)), guestIs(2, gueststatus.ResultCutOff))...)
	a := s.Hosts["a"]
	other, _ := migration(2, 2, "b", "a", forMaintenance)
	if err := s.Apply(other, pos); err == nil || !s.OutOfService(a) {
		t.Errorf("another migration to it: %v; out of service: %t", err, s.OutOfService(a))
	}
	back, arrive := migration(2, 2, "b", "a", forCutOff)
	mustApply(t, s, back)
	mustApply(t, s, guestIs(2, gueststatus.ResultWorks))
	if !s.Draining(a) || len(s.AwaitedGuests(a)) != 1 {
		t.Errorf("draining: %t, awaits %d guests", s.Draining(a), len(s.AwaitedGuests(a)))
	}
	mustApply(t, s, arrive)
	if vm := s.VMs[vm1]; !s.Draining(a) || vm.ReturnTo != nil {
		t.Errorf("draining: %t, the VM is to return to %+v", s.Draining(a), vm.ReturnTo)
	}
}

func TestStoppedGuestLosesOnlyItsFlows(t *testing.T) {
	for name, stop := range map[string][]Command{
		"by its user":    {ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped}},
		"by an operator": {StopVM{VM: vm1, Epoch: 1, By: "op", At: stamp}, FreeVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", At: stamp}},
	} {
		b := build(t, with(threeAtLevel(GuestStatusLevel, inUse(1)), stop...)...).VMs[vm1].Baseline
		if b.InUse() || !b.Sends || len(b.MACs) != 1 {
			t.Errorf("%s: %+v", name, b)
		}
	}
}

func TestRecordedGuestKeepsItsFlowsWhileItRuns(t *testing.T) {
	stopped, track := recordOn("a"), protect(vm1, "a", "a1")
	stopped.Stopped = true
	track.Unprotected = true
	for name, tt := range map[string]struct {
		then  []Command
		inUse bool
	}{
		"read again":            {[]Command{recordOn("a")}, true},
		"tracked for a while":   {[]Command{track, UnprotectVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1"}}, true},
		"stopped":               {[]Command{stopped}, false},
		"found on another host": {[]Command{recordOn("b")}, false},
	} {
		s := build(t, with(with(withRecorded(), inUse(1)), tt.then...)...)
		if b := s.Recorded[vm1].Baseline; b.InUse() != tt.inUse || !b.Sends {
			t.Errorf("%s: %+v", name, b)
		}
	}
}

func TestBadReportsAboutGuestsAreRejected(t *testing.T) {
	large := inUse(2)
	large.Baseline.Flows = slices.Repeat(large.Baseline.Flows, maxBaselineFlows+1)
	long := guestIs(2, gueststatus.ResultWorks)
	long.Detail = strings.Repeat("x", MaxGuestDetail+1)
	for name, tt := range map[string]struct {
		do   Command
		want string
	}{
		"a large baseline":       {large, "too large"},
		"an old baseline":        {inUse(1), "does not run in epoch 1"},
		"an old result":          {guestIs(1, gueststatus.ResultWorks), "no verification"},
		"an unknown result":      {guestIs(2, "fine"), "not a result"},
		"a second result":        {guestIs(2, gueststatus.ResultCutOff), "is over"},
		"a long detail":          {long, "longer than"},
		"a path without network": {RecordGuest{VM: vm1, Epoch: 2, CutOff: gueststatus.Path{Family: gueststatus.IPv4}}, "no valid network"},
	} {
		s := build(t, with(drainedToB(), guestIs(2, gueststatus.ResultWorks))...)
		before := text(t, s)
		if err := s.Apply(tt.do, pos); err == nil || !strings.Contains(err.Error(), tt.want) || text(t, s) != before {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCommandsAboutGuestsMayBeInTheLogTwice(t *testing.T) {
	s := New("")
	for _, h := range verificationHistory() {
		mustApply(t, s, h.c)
		once := text(t, s)
		if err := s.Apply(h.c, pos); text(t, s) != once {
			t.Errorf("%s changed the ledger again: %v", Kind(h.c), err)
		}
	}
}

// verificationHistory has a guest that is cut off after its restart, and again after a maintenance has moved it.
func verificationHistory() (all []happened) {
	empty := SetMaintenance{Host: "c", On: true, VMs: MaintenanceMigrate, By: "op", At: stamp}
	cmds := with(movedOnToC(), guestIs(3, gueststatus.ResultWorks), ClearCutOffMarks{Host: "b", Path: lan}, empty)
	cmds = with(with(cmds, migrated(2, 3, "c", "b", forMaintenance)...), guestIs(4, gueststatus.ResultCutOff))
	cmds = with(with(cmds, migrated(3, 4, "b", "c", forCutOff)...), guestIs(5, gueststatus.ResultCutOff))
	cmds = with(cmds, RecordGuest{VM: vm1, Epoch: 5, CutOff: lan, LinkDown: true, At: stamp},
		MoveVM{VM: vm1, Epoch: 5, Host: "b", Boot: "b1", Absent: []Absence{not("c", "c1")}, Live: true, At: stamp},
		ObserveVM{VM: vm1, Epoch: 6, Host: "b", Boot: "b1", Desired: DesiredStopped}, guestIs(6, gueststatus.ResultCannotTell))
	resume := order(vm1, 7, "b", "b1", not("b", "b1"), not("c", "c1"))
	resume.Resumes = true
	cmds = with(cmds, StartVM{VM: vm1, Epoch: 6, By: "op", At: stamp}, resume, report(vm1, 7, "b", "b1", haven.OrderStarted))
	cmds = with(cmds, SetMaintenance{Host: "c", By: "op", At: stamp})
	cmds = with(cmds, migrated(4, 7, "b", "c", MigrationRequest{Cause: MoveRebalance, Since: stamp, ForLoad: true})...)
	for i, c := range cmds {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}
