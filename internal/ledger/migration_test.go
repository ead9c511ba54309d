package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func moving(from haven.HostID, fromBoot haven.BootID, to haven.HostID, toBoot haven.BootID, n int) BeginMigration {
	return BeginMigration{VM: vm1, Epoch: 1, Migration: Migration{
		N: n, From: from, FromBoot: fromBoot, To: to, ToBoot: toBoot, Term: haven.Term{Generation: 1, Term: 7},
		Request: MigrationRequest{Cause: MoveMaintenance, Since: stamp}, ReturnsToSource: true, BegunAt: stamp,
	}}
}

func notByHeartbeat(host haven.HostID, boot haven.BootID) Absence {
	return Absence{Host: host, Boot: boot, Via: "beat"}
}

// P1: while a VM is on its way, only its two ends tell who has it.
func TestMigrations(t *testing.T) {
	begin := moving("a", "a1", "b", "b1", 1)
	under := with(three(), begin)
	failed := EndMigration{VM: vm1, N: 1, Result: MoveFailed, Detail: "no", Absent: []Absence{not("b", "b1")}, At: stamp}
	moved := MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1", Absent: []Absence{not("a", "a1")}, At: stamp}
	died := with(under, opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"))
	result := func(want MoveResult, owner haven.HostID) func(*State) string {
		return func(s *State) string {
			if vm := s.VMs[vm1]; vm.Migration.Result != want || vm.Owner != owner {
				return fmt.Sprintf("%+v at %s", vm.Migration, vm.Owner)
			}
			return ""
		}
	}
	asked := AskMove{VM: vm1, Request: MoveRequest{By: "op", At: stamp}}
	requested := begin
	requested.Migration.Request = MigrationRequest{Cause: MoveOperator, Since: stamp, By: "op"}
	tests := []struct {
		name   string
		before []Command
		do     Command
		reject string
		check  func(*State) string
	}{
		{name: "begins", before: three(), do: begin, check: result("", "a")},
		{name: "a wish that is in the log twice", before: with(three(), asked, requested, moved), do: asked, check: func(s *State) string {
			if override := s.VMs[vm1].MoveRequest; override != nil {
				return fmt.Sprintf("it is to move once more: %+v", override)
			}
			return ""
		}},
		{name: "a second one", before: under, do: moving("a", "a1", "c", "c1", 2), reject: "in a migration"},
		{name: "of a VM that is elsewhere", before: three(), do: moving("b", "b1", "c", "c1", 1), reject: "is owned at a"},
		{name: "to an old boot", before: three(), do: moving("a", "a1", "b", "b0", 1), reject: "with boot b1"},
		{name: "to a host in maintenance", before: with(three(), SetMaintenance{Host: "b", On: true, By: "op"}), do: begin, reject: "in maintenance"},
		{name: "P6: while disarmed", before: with(three(), SetArmed{By: "op"}), do: begin, reject: "disarmed"},
		{name: "of a VM that somebody moves by hand", before: with(three(), ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredRunning, Migrating: true}), do: begin, reject: "in a migration"},
		{name: "arrives, by the word of its source alone", before: under, do: moved, check: result(MoveDone, "b")},
		{name: "arrives, and its source still has it", before: under, do: MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1"}, reject: "a, which has not confirmed"},
		{name: "is found elsewhere by the word of its source alone", before: under, do: MoveVM{VM: vm1, Epoch: 1, Host: "c", Boot: "c1", Absent: moved.Absent}, reject: "b has not said"},
		{name: "is given up", before: under, do: failed, check: result(MoveFailed, "a")},
		{name: "is given up by the target's beat", before: under, do: EndMigration{VM: vm1, N: 1, Result: MoveFailed, Absent: []Absence{notByHeartbeat("b", "b1")}}, reject: "has not said itself"},
		{name: "is given up after the target booted", before: with(under, register("b", "b2", "sb", 2)), do: EndMigration{VM: vm1, N: 1, Result: MoveFailed}, check: result(MoveFailed, "a")},
		{name: "its source says that it is gone", before: under, do: FreeVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1"}, reject: "on its way"},
		{name: "its source says that its user stopped it", before: under, do: ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped}, reject: "on its way"},
		{name: "its source does not know it", before: under, do: ForgetVM{VM: vm1, Epoch: 1}, reject: "on its way"},
		{name: "its source died, and the target speaks by a beat", before: died, do: order(vm1, 2, "c", "c1", notByHeartbeat("b", "b1"), not("c", "c1")), reject: "has not said itself"},
		{name: "its source died, and the target does not have it", before: died, do: order(vm1, 2, "c", "c1", not("b", "b1"), not("c", "c1")), check: result(MoveLost, "c")},
		{name: "its source died right after the switch", before: died, do: MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1"}, check: result(MoveDone, "b")},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tryOne(t, tt.before, tt.do, tt.reject, tt.check)
		})
	}
}

// The source of a migration has died, and the target does not have the VM.
func TestMigrationOfAVMThatMayRunOutsideEnds(t *testing.T) {
	sourceDied := func(level int) []Command {
		return with(withSourceAt(level), moving("a", "a1", "b", "b1", 1),
			opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"))
	}
	givenUp := GiveUpVM{VM: vm1, Epoch: 1, Why: "it may run outside", At: stamp, Restored: true}
	lost := EndMigration{VM: vm1, N: 1, Result: MoveLost, Absent: []Absence{not("b", "b1")}, At: stamp}

	tryOne(t, with(sourceDied(givenUpMigrationLevel), givenUp), lost, "", func(s *State) string {
		if vm := s.VMs[vm1]; vm.OpenMigration() != nil || !vm.MayRunOutsideCluster() {
			return "the migration is still open, or the VM no longer waits for an operator"
		}
		return ""
	})
	tryOne(t, sourceDied(givenUpMigrationLevel), lost, "ends with who gets it", nil)
	tryOne(t, with(sourceDied(givenUpMigrationLevel-1), givenUp), lost, "ends with who gets it", nil)
	lost.Absent = nil
	tryOne(t, with(sourceDied(givenUpMigrationLevel), givenUp), lost, "has not said itself", nil)
}

// What a migration was for decides what follows: attempts are counted for each
// errand, and a VM that made room for planned work knows where it came from.
func TestMigrationRequests(t *testing.T) {
	again := moving("a", "a1", "c", "c1", 2)
	s := build(t, with(three(), moving("a", "a1", "b", "b1", 1),
		EndMigration{VM: vm1, N: 1, Result: MoveFailed, Absent: []Absence{not("b", "b1")}, At: stamp}, again)...)
	if m := s.VMs[vm1].Migration; m.Tries != 2 {
		t.Errorf("second attempt is counted as %d", m.Tries)
	}
	if err := s.Apply(MoveVM{VM: vm1, Epoch: 1, Host: "c", Boot: "c1", Absent: []Absence{not("a", "a1")}, At: stamp}, pos); err != nil {
		t.Fatal(err)
	}
	if left := s.VMs[vm1].ReturnTo; left == nil || left.Host != "a" {
		t.Errorf("it came from a, the ledger says %+v", left)
	}
	back := moving("c", "c1", "a", "a1", 3)
	back.Epoch, back.Migration.Request = 2, MigrationRequest{Cause: MoveBack, Since: stamp.Add(time.Hour)}
	for _, c := range []Command{back, MoveVM{VM: vm1, Epoch: 2, Host: "a", Boot: "a1", Absent: []Absence{not("c", "c1")}, At: stamp}} {
		if err := s.Apply(c, pos); err != nil {
			t.Fatal(err)
		}
	}
	if vm := s.VMs[vm1]; vm.ReturnTo != nil || vm.Migration.Tries != 1 {
		t.Errorf("it is back, the ledger says %+v, %+v", vm.ReturnTo, vm.Migration)
	}
}

// P7: VMs that were shut down for planned work stay with their host until the
// work is over, or until an operator gives them away.
func TestShutDownForMaintenance(t *testing.T) {
	down := with(three(), SetMaintenance{Host: "a", On: true, VMs: MaintenanceShutdown, By: "op", At: stamp},
		FreeVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", By: FreedByShutdown, At: stamp}, register("a", "a2", "sa", 2))
	elsewhere := order(vm1, 2, "b", "b1", not("a", "a2"), not("b", "b1"), not("c", "c1"))
	for name, tt := range map[string]struct {
		more   []Command
		reject string
	}{
		"in maintenance":              {nil, "stays with host a"},
		"given away":                  {[]Command{SetMaintenance{Host: "a", AllowStartElsewhere: true, By: "op"}}, ""},
		"to be moved away":            {[]Command{SetMaintenance{Host: "a", On: true, VMs: MaintenanceMigrate, By: "op", At: stamp.Add(time.Hour)}}, ""},
		"asked for by an old command": {[]Command{SetMaintenance{Host: "a", On: true, VMs: MaintenanceMigrate, By: "op", At: stamp.Add(-time.Hour)}}, "stays with host a"},
		"over":                        {[]Command{SetMaintenance{Host: "a", By: "op"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			tryOne(t, with(down, tt.more...), elsewhere, tt.reject, nil)
		})
	}
}

// takeMoves follows VMs that are on their way.
func (n *now) takeMoves(c Command) {
	switch c := c.(type) {
	case BeginMigration:
		n.moving[c.VM] = c.Migration
	case EndMigration:
		delete(n.moving, c.VM)
	case MoveVM:
		delete(n.moving, c.VM)
	case CommitOrder:
		delete(n.moving, c.Order.VM)
	}
}

// alive says whether a boot may still run VMs.
func (n *now) alive(p place) bool { return n.boot[p.host] == p.boot && !n.dead[p] && !n.rests[p] }

// checkMoves holds what the ledger took about VMs on their way against P1.
func (n *now) checkMoves(c Command) error {
	says := func(absent []Absence, p place) bool {
		for _, a := range absent {
			if a.Host == p.host && a.Boot == p.boot && a.Via == "inventory" {
				return true
			}
		}
		return !n.alive(p)
	}
	switch c := c.(type) {
	case BeginMigration:
		from, to := place{c.Migration.From, c.Migration.FromBoot}, place{c.Migration.To, c.Migration.ToBoot}
		_, already := n.moving[c.VM]
		if already || n.stopped[c.VM] || !n.may[c.VM][from] || len(n.may[c.VM]) != 1 {
			return fmt.Errorf("%s leaves %v, and may run at %v, on its way: %v", c.VM, from, n.may[c.VM], already)
		}
		if from.host == to.host || !n.alive(to) || n.witness[to.host] || n.care[to.host] || n.waits[to.host] || n.disarmed {
			return fmt.Errorf("%s goes to %v, which takes none", c.VM, to)
		}
	case EndMigration:
		m := n.moving[c.VM]
		if !says(c.Absent, place{m.To, m.ToBoot}) {
			return fmt.Errorf("%s did not arrive, and its target did not say so", c.VM)
		}
	case CommitOrder:
		if m, ok := n.moving[c.Order.VM]; ok && !says(c.Absent, place{m.To, m.ToBoot}) {
			return fmt.Errorf("%s is started, and may have arrived at %s", c.Order.VM, m.To)
		}
	case MoveVM:
		m, ok := n.moving[c.VM]
		if ok && m.To == c.Host && m.ToBoot == c.Boot {
			if !says(c.Absent, place{m.From, m.FromBoot}) {
				return fmt.Errorf("%s arrived, and its source did not say that it is gone", c.VM)
			}
			return nil
		}
		for host, boot := range n.boot {
			said := n.excused(host)
			for _, a := range c.Absent {
				said = said || a.Host == host && a.Boot == boot
			}
			if host != c.Host && !said {
				return fmt.Errorf("%s is found on %s without the word of %s", c.VM, c.Host, host)
			}
		}
	case FreeVM:
		if _, ok := n.moving[c.VM]; ok {
			return fmt.Errorf("%s is free, and on its way", c.VM)
		}
	}
	return nil
}

// P1: ledger and twin agree on what a host that is proved off means for a VM that moves.
// Chance seldom comes by this.
func TestMovesAndHostsThatAreOff(t *testing.T) {
	begin := moving("a", "a1", "b", "b1", 1)
	under := with(three(), begin)
	found := MoveVM{VM: vm1, Epoch: 1, Host: "c", Boot: "c1", Absent: []Absence{not("a", "a1")}, At: stamp}
	failed := EndMigration{VM: vm1, N: 1, Result: MoveFailed, At: stamp}
	for name, tt := range map[string]struct {
		before []Command
		do     Command
		reject string
	}{
		"found without a host's word":        {three(), found, "host b has not said"},
		"found without a host that is off":   {with(three(), off("b", "b1")), found, ""},
		"given up without the target's word": {under, failed, "has not said itself"},
		"given up, and the target is off":    {with(under, off("b", "b1")), failed, ""},
		"given up, and another host is off":  {with(under, off("c", "c1")), failed, "has not said itself"},
		"begun towards a host that is off":   {with(three(), off("b", "b1")), begin, "confirmed off"},
	} {
		t.Run(name, func(t *testing.T) {
			tryOne(t, tt.before, tt.do, tt.reject, nil)
			var history []happened
			for _, c := range tt.before {
				history = append(history, happened{c, pos})
			}
			if err := recount(history).checkMoves(tt.do); (err == nil) != (tt.reject == "") {
				t.Errorf("the ledger says %q, the twin %v", tt.reject, err)
			}
		})
	}
}

// moving is a VM of which a migration is under way. That is rare, and gone on with.
func (w *outside) moving() haven.VMID {
	for _, id := range []haven.VMID{vm1, vm2} {
		if vm := w.seen.VMs[id]; vm != nil && vm.OpenMigration() != nil {
			return id
		}
	}
	return ""
}

// migration is the next thing about a VM that is on its way, or that may be.
func (w *outside) migration() Command {
	id := pick(w, []haven.VMID{vm1, vm2}, "VM")
	if moving := w.moving(); moving != "" {
		id = moving
	}
	vm := w.seen.VMs[id]
	if vm == nil {
		return w.vm()
	}
	m := vm.OpenMigration()
	to := pick(w, w.hosts, "to")
	switch {
	case m != nil && w.chance(15, "arrives"):
		return MoveVM{VM: id, Epoch: vm.Epoch, Host: m.To, Boot: m.ToBoot, Absent: w.words(), At: w.now()}
	case m != nil && w.chance(90, "over"):
		return EndMigration{VM: id, N: m.N, Result: pick(w, []MoveResult{MoveFailed, MoveCancelled, MoveLost, MoveDone}, "result"), Absent: w.words(), At: w.now()}
	case w.chance(8, "waits"):
		return DeferMigration{VM: id, Epoch: vm.Epoch, Request: MigrationRequest{Cause: MoveMaintenance, Since: stamp}, Detail: "no host", At: w.now()}
	case w.chance(8, "asked for"):
		return AskMove{VM: id, Cancel: w.chance(30, "cancel"), Request: MoveRequest{To: to, By: "op", At: w.now()}}
	}
	n := 1
	if vm.Migration != nil {
		n = vm.Migration.N + 1
	}
	return BeginMigration{VM: id, Epoch: vm.Epoch, Migration: Migration{
		N: n, From: vm.Owner, FromBoot: vm.OwnerBoot, To: to, ToBoot: w.boot[to], Term: haven.Term{Generation: w.seen.Generation, Term: w.term},
		Request: MigrationRequest{Cause: MoveMaintenance, Since: stamp}, ReturnsToSource: w.chance(50, "returns"), BegunAt: w.now(),
	}}
}

func TestLostMigrationEndsWithTheNextStart(t *testing.T) {
	vm := VM{OwnerBoot: "a1", Migration: &Migration{FromBoot: "a1", Result: MoveLost, EndedAt: stamp}}
	if vm.MigrationWithoutArrival() == nil {
		t.Error("the lost migration does not count before a start")
	}
	vm.HandStart.At = stamp.AddDate(0, 0, 1)
	if vm.MigrationWithoutArrival() != nil {
		t.Error("the lost migration still counts after the VM was started in the same boot")
	}
}
