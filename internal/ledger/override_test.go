package ledger

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
)

// takeOverrides follows, in the twin, what operators want of VMs.
func (n *now) takeOverrides(c Command) {
	switch c := c.(type) {
	case SetOverride:
		if c.Protect != "" {
			n.unasked[c.VM] = c.Protect == ProtectNo
		}
		if c.Set.Priority != "" || len(c.Clear) > 0 {
			n.off[c.VM] = c.Set.Priority == haven.PriorityOff
		}
	case UnprotectVM:
		delete(n.cause, c.VM)
		delete(n.may, c.VM)
		delete(n.stopped, c.VM)
		delete(n.moving, c.VM)
	}
}

// checkOverrides holds the end of a protection against what may run the VM: only the
// one that has it lets it go, and nobody while it is between two.
func (n *now) checkOverrides(c Command) error {
	u, ok := c.(UnprotectVM)
	if !ok {
		return nil
	}
	at := place{u.Host, u.Boot}
	_, moves := n.moving[u.VM]
	switch places := n.may[u.VM]; {
	case moves:
		return fmt.Errorf("VM %s is let go in a migration", u.VM)
	case n.boot[u.Host] != u.Boot || n.dead[at]:
		return fmt.Errorf("VM %s is let go by a boot that is over", u.VM)
	case len(places) > 0 && !places[at]:
		return fmt.Errorf("VM %s is let go by %v, and %v may run it", u.VM, at, places)
	}
	return nil
}

// override is what an operator says of a VM, or what follows from it.
func (w *outside) override() Command {
	id := pick(w, []haven.VMID{vm1, vm2}, "VM")
	if vm := w.seen.VMs[id]; vm != nil && w.chance(30, "let go") {
		h := vm.Owner
		if w.chance(20, "by another") {
			h = pick(w, w.hosts, "host")
		}
		return UnprotectVM{VM: id, Epoch: vm.Epoch, Host: h, Boot: w.boot[h]}
	}
	c := SetOverride{VM: id, By: "op", At: w.now(), Protect: pick(w, []Protection{"", ProtectYes, ProtectNo, ProtectDefault, ProtectDefault}, "protect")}
	if w.chance(30, "cleared") {
		c.Clear = []string{"priority"}
	}
	if w.chance(50, "set") {
		c.Set.Priority = pick(w, []haven.Priority{haven.PriorityHigh, haven.PriorityOff, "nonsense"}, "priority")
	}
	return c
}

// Two operators who change different fields of one VM do not undo each other, in
// whatever order the ledger gets their words.
func TestOverridesOfTwoOperators(t *testing.T) {
	five := 5
	whole := haven.Policy{
		Priority: haven.PriorityHigh, AllowedHosts: []haven.HostID{"a", "b"}, PreferredHosts: []haven.HostID{"a"},
		Groups: []haven.Group{{Name: "g", Rule: haven.KeepApart}}, StartAfter: []haven.StartAfter{{VM: "db"}}, RestartsInPlace: &five,
		StorageLost: haven.StorageLostReport, Isolation: haven.IsolationLeave, IOError: haven.IOErrorResume, Failback: haven.FailbackOn, NetworkLost: haven.NetworkLostMigrate,
	}
	rapid.Check(t, func(t *rapid.T) {
		s := New("c")
		s.Level = Newest
		mine := whole
		for _, f := range haven.PolicyFields() {
			if f == "allowed_hosts" || f == "preferred_hosts" {
				continue // the one limits the other
			}
			if rapid.Bool().Draw(t, f) {
				mine, _ = mine.Without(f)
			}
		}
		theirs, _ := whole.Without(saidOf(mine)...)
		cmds := []Command{SetOverride{VM: vm1, Set: mine, By: "me", At: stamp}, SetOverride{VM: vm1, Set: theirs, Protect: ProtectNo, By: "you", At: stamp}}
		if rapid.Bool().Draw(t, "order") {
			cmds[0], cmds[1] = cmds[1], cmds[0]
		}
		for _, c := range cmds {
			if err := s.Apply(c, Position{}); err != nil {
				t.Fatal(err)
			}
		}
		if w := s.Overrides[vm1]; !reflect.DeepEqual(w.Policy, whole) || !s.OptedOut(vm1) {
			t.Fatalf("wish is %+v", w)
		}
		if err := s.Apply(SetOverride{VM: vm1, Clear: haven.PolicyFields(), Protect: ProtectDefault, By: "me", At: stamp}, Position{}); err != nil || len(s.Overrides) != 0 {
			t.Fatalf("after all was taken back: %v, %v", err, s.Overrides)
		}
	})
}

// saidOf lists the fields in which a policy says something.
func saidOf(p haven.Policy) (names []string) {
	for _, f := range haven.PolicyFields() {
		if without, _ := p.Without(f); !reflect.DeepEqual(without, p) {
			names = append(names, f)
		}
	}
	return names
}

func TestOverridesAreChecked(t *testing.T) {
	s := New("c")
	apply := func(c SetOverride) string {
		c.VM, c.By = vm1, "op"
		if err := s.Apply(c, Position{}); err != nil {
			return err.Error()
		}
		return ""
	}
	if got := apply(SetOverride{Set: haven.Policy{AllowedHosts: []haven.HostID{"a"}}}); got != "" {
		t.Fatal(got)
	}
	for want, c := range map[string]SetOverride{
		"preferred_hosts[0]: b is not among": {Set: haven.Policy{PreferredHosts: []haven.HostID{"b"}}}, // by what was said before
		"\"huge\" is not one of":             {Set: haven.Policy{Priority: "huge"}},
		"\"colour\" is not one of":           {Clear: []string{"colour"}},
		"\"perhaps\" is not one of":          {Protect: "perhaps"},
	} {
		if got := apply(c); !strings.Contains(got, want) {
			t.Errorf("%+v: %q, want %q", c, got, want)
		}
	}
	if w := s.Overrides[vm1]; len(w.Policy.AllowedHosts) != 1 || w.Policy.Priority != "" {
		t.Errorf("a refused wish changed something: %+v", w)
	}
}

// A VM that something ties to its host is started there and nowhere else, whatever
// anybody said; one that is not to be protected is not started at all.
func TestPolicyOf(t *testing.T) {
	s := New("c")
	vm := &VM{ID: vm1, Owner: "a", Facts: haven.VMFacts{Policy: haven.Policy{AllowedHosts: []haven.HostID{"b", "c"}, PreferredHosts: []haven.HostID{"b"}}}}
	if e := s.ExplainPolicy(vm); len(e.AllowedHosts) != 2 || e.From["allowed_hosts"] != haven.PolicyMetadata {
		t.Errorf("without an obstacle: %+v", e)
	}
	vm.Facts.Obstacles = []haven.Obstacle{{Reason: haven.ObstacleHostDevice}}
	if e := s.ExplainPolicy(vm); !reflect.DeepEqual(e.AllowedHosts, []haven.HostID{"a"}) || len(e.PreferredHosts) != 0 || e.From["allowed_hosts"] != haven.PolicyObstacle {
		t.Errorf("with one: %+v", e)
	}
	no := false
	s.Overrides = map[haven.VMID]*Override{vm1: {Protect: &no, Policy: haven.Policy{Priority: haven.PriorityHigh}}}
	if e := s.ExplainPolicy(vm); e.Priority != haven.PriorityOff {
		t.Errorf("not to be protected: priority %s", e.Priority)
	}
}

// A VM that waits for a host, and that an operator wants protected after all, stays in
// the ledger: out of it, nobody would start it.
func TestUnprotectedAfterASecondThought(t *testing.T) {
	s := build(t, dead()...)
	out := UnprotectVM{VM: vm1, Epoch: s.VMs[vm1].Epoch, Host: "b", Boot: "b1"}
	mustApply(t, s, SetOverride{VM: vm1, Protect: ProtectNo, By: "op", At: stamp})
	mustApply(t, s, SetOverride{VM: vm1, Protect: ProtectYes, By: "op", At: stamp})
	if err := s.Apply(out, pos); err == nil || s.VMs[vm1] == nil {
		t.Errorf("it is gone: %v", err)
	}
	mustApply(t, s, SetOverride{VM: vm1, Protect: ProtectNo, By: "op", At: stamp})
	mustApply(t, s, out)
}
