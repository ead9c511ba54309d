package ledger

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func freeFenced(id haven.IncidentID, host haven.HostID, boot haven.BootID, vms ...FencedVM) FreeFenced {
	return FreeFenced{ID: id, Cut: 1, VMs: vms, Entry: line("fenced"), Proof: haven.Proof{Kind: haven.ProofStorageCut, Host: host, Boot: boot, By: "b", At: stamp}}
}

func beginCut(n int) BeginCut {
	return BeginCut{ID: "i1", N: n, Devices: []string{"ceph"}, Entry: line("cut")}
}

// failing is a cluster at cutLevel in which a, with vm1 and vm2, has failed.
func failing() []Command {
	all := with(three(), protect(vm2, "a", "a1"))
	for i, c := range all {
		if r, ok := c.(RegisterHost); ok {
			r.Level = cutLevel
			all[i] = r
		}
	}
	return with(all, RaiseLevel{Level: cutLevel}, opened("i1", "a", "a1"), note("i1", haven.StepConfirmed))
}

func cutVerified() []Command {
	return with(failing(), beginCut(1), NoteCut{Host: "a", N: 1, Device: "ceph", Verified: true})
}

// cutFreed is cutVerified after vm1 was freed.
func cutFreed() []Command { return with(cutVerified(), freeFenced("i1", "a", "a1", FencedVM{vm1, 1})) }

func rebootOfA() RegisterHost {
	r := register("a", "a2", "sa", 2)
	r.Level = cutLevel
	return r
}

func TestCutGuards(t *testing.T) {
	free, readmit := freeFenced("i1", "a", "a1", FencedVM{vm1, 1}), BeginReadmit{Host: "a", Boot: "a1", N: 1}
	cleared := ClearStaleCopies{Host: "a", Boot: "a1", Copies: []FencedVM{{vm1, 1}}}
	absent := []Absence{not("a", "a1"), not("b", "b1"), not("c", "c1")}
	closed := CloseIncident{ID: "i1", Entry: line("closed")}
	byLevel := proved("i1", "a", "a1")
	byLevel.Proof.Kind = haven.ProofDevice
	for _, c := range []struct {
		name    string
		before  []Command
		command Command
		refusal string // empty if it is taken
	}{
		{"cut below its level", with(three(), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed)), beginCut(1), "needs ledger level 3"},
		{"cut while disarmed", with(failing(), SetArmed{By: "op"}), beginCut(1), "disarmed"},
		{"cut in maintenance", with(failing(), SetMaintenance{Host: "a", On: true, By: "op"}), beginCut(1), "maintenance"},
		{"cut of a suspect", with(failing(), note("i1", haven.StepSuspected)), beginCut(1), "is suspected"},
		{"free without a cut", failing(), free, "not verified"},
		{"free before the cut is verified", with(failing(), beginCut(1)), free, "not verified"},
		{"free while the cut is lifted", with(cutVerified(), readmit), free, "being lifted"},
		{"free by an earlier cut", with(cutVerified(), readmit, beginCut(2), NoteCut{Host: "a", N: 2, Device: "ceph", Verified: true}), free, "not verified"},
		{"free after a restore", with(cutVerified(), Found{Cluster: "c", Generation: 2, By: "op"}), free, "not verified"},
		{"free a migrating VM", with(cutVerified(), ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredRunning, Migrating: true}), free, "migrated"},
		{"free a stopped VM", with(cutVerified(), ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped}), free, "stopped"},
		{"free", cutVerified(), free, ""},
		{"adopt a stale copy", cutFreed(), MoveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Absent: absent}, "stale copy"},
		{"order to the cut host", with(cutFreed(), cleared, closed), order(vm1, 2, "a", "a1", absent...), "cut off"},
		{"order to the readmitted host", with(cutFreed(), cleared, readmit, EndCut{Host: "a", N: 1}, closed), order(vm1, 2, "a", "a1", absent...), ""},
		{"readmit with stale copies", cutFreed(), readmit, "stale copies"},
		{"readmit after other copies were cleared", with(cutFreed(), ClearStaleCopies{Host: "a", Boot: "a1", Copies: []FencedVM{{vm1, 7}}}), readmit, "stale copies"},
		{"readmit after a cut by a level", with(cutFreed(), byLevel), readmit, "stale copies"},
		{"operator ends a cut with stale copies", cutFreed(), EndCut{Host: "a", N: 1, By: "op"}, "stale copies"},
		{"end without readmission", cutVerified(), EndCut{Host: "a", N: 1}, "not being lifted"},
		{"readmit after a power-off", with(cutFreed(), proved("i1", "a", "a1")), readmit, ""},
		{"readmit a new boot", with(cutFreed(), rebootOfA()), BeginReadmit{Host: "a", Boot: "a2", N: 1}, ""},
		{"readmit without a cut on record", failing(), BeginReadmit{Host: "a", Boot: "a1", N: 1, Devices: []string{"ceph"}}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := build(t, c.before...)
			before := text(t, s)
			err := s.Apply(logged(t, c.command), pos)
			if c.refusal != "" {
				if !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), c.refusal) || text(t, s) != before {
					t.Fatalf("got %v, want a refusal with %q that changes nothing", err, c.refusal)
				}
				return
			}
			after := text(t, s)
			if err := errors.Join(err, s.Apply(logged(t, c.command), pos)); err != nil || after == before || text(t, s) != after {
				t.Fatalf("it must change the state once: %v", err)
			}
		})
	}
}

func TestCutFreesOnlyItsVMs(t *testing.T) {
	s := build(t, cutFreed()...)
	if a := s.Hosts["a"]; a.HasProof() || !a.HasStaleCopy(vm1) || s.VMs[vm1].Phase != PhaseFreed || s.VMs[vm2].Phase != PhaseOwned {
		t.Fatalf("after the cut:\n%s", text(t, s))
	}
	s = build(t, with(cutFreed(), proved("i1", "a", "a1"))...)
	if got := s.Incidents["i1"].VMs; !slices.Equal(got, []haven.VMID{vm1, vm2}) || s.VMs[vm2].Phase != PhaseFreed || s.Hosts["a"].Cut == nil {
		t.Fatalf("after a power-off:\n%s", text(t, s))
	}
}

func TestCutCountsOnce(t *testing.T) {
	nothingSent := EndFence{ID: "i1", N: 1, At: stamp, NothingSent: true}
	for name, cmds := range map[string][]Command{
		"cut twice":                {beginCut(1), BeginReadmit{Host: "a", Boot: "a1", N: 1}, beginCut(2)},
		"cut and power-off":        {beginCut(1), beginFence("i1", 1), EndFence{ID: "i1", N: 1, At: stamp}},
		"cut, and BMC unreachable": {beginFence("i1", 1), beginCut(1), nothingSent},
	} {
		if s := build(t, with(failing(), cmds...)...); len(s.Fences) != 1 {
			t.Errorf("%s: the cap counts %+v", name, s.Fences)
		}
	}
}

func TestOnlyCutsThatARestoreTouchedMayHideCopies(t *testing.T) {
	restore := Found{Cluster: "c", Generation: 2, By: "op", At: stamp}
	trust := TrustStorage{Host: "a", Device: "ceph", Fingerprint: "f"}
	cut := func(n int) BeginCut {
		c := beginCut(n)
		c.Entry.Term.Generation = 2
		return c
	}
	for _, c := range []struct {
		name     string
		commands []Command
		want     bool
	}{
		{"no restore", cutFreed(), false},
		{"cut before the restore", with(cutFreed(), restore), true},
		{"cut before the restore, and again after it", with(cutFreed(), restore, trust, cut(2)), true},
		{"not seen connected since the restore", with(failing(), trust, restore, cut(1)), true},
		{"seen connected since the restore", with(failing(), restore, trust, cut(1)), false},
		{"readmitted with no cut on record", with(failing(), restore, BeginReadmit{Host: "a", Boot: "a1", N: 1, Devices: []string{"ceph"}}), true},
	} {
		if got := build(t, c.commands...).Hosts["a"].MayHaveForgottenCopies(); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
