package ledger

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const (
	waiter    haven.VMID = "aaaaaaaa-0000-4000-8000-00000000000a"
	successor haven.VMID = "bbbbbbbb-0000-4000-8000-00000000000b"
)

func protectAs(id haven.VMID, name string) ProtectVM {
	c := protect(id, "b", "b1")
	c.Name = name
	return c
}

func recordAs(id haven.VMID, name string) RecordVM {
	c := recordOn("b")
	c.VM, c.Name = id, name
	return c
}

func waitFor(names ...string) SetOverride {
	c := SetOverride{VM: waiter, Name: "app", By: "op", At: stamp}
	for _, name := range names {
		c.Set.StartAfter = append(c.Set.StartAfter, haven.StartAfter{VM: name, Ready: "tcp:5432"})
	}
	return c
}

func stateAfter(t *testing.T, cmds ...Command) *State {
	t.Helper()
	s := New("")
	for _, c := range with(withRecorded(), cmds...) {
		must.NoError(t, s.Apply(c, pos))
	}
	return s
}

func replacement(s *State, all ...NewOverride) ReplaceOverrides {
	packed, err := PackOverrides(all)
	if err != nil {
		panic(err)
	}
	return ReplaceOverrides{Base: s.OverridesDigest(), GZ: packed, By: "op", At: stamp}
}

// rulesHistory applies rules, renames a VM, and defines it again.
func rulesHistory() (all []happened) {
	high := NewOverride{VM: vm2, Name: "db", Protect: new(true), Policy: haven.Policy{Priority: haven.PriorityHigh}}
	cmds := with(withRecorded(), protectAs(vm2, "db"), replacement(New(""), high), waitFor("db", string(vm1)), protectAs(vm2, "sql"))
	cmds = with(cmds, DropRecordedVM{VM: vm1, Host: "a", DefinitionSHA: def("x").SHA}, ForgetVM{VM: vm2, Epoch: 1})
	cmds = with(cmds, protectAs(successor, "sql"), MoveOverride{From: vm2, To: successor, Name: "sql", At: stamp}, protectAs(successor, "pg"))
	for i, c := range cmds {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

func TestStartAfterRemembersFormerNamesUntilItIsSet(t *testing.T) {
	renames := []Command{protectAs(vm2, "db"), waitFor("db"), protectAs(vm2, "db-old"), protectAs(vm2, "db-older")}
	if got := fmt.Sprint(stateAfter(t, renames...).Overrides[waiter].FormerlyAwaited); got != "[db db-old]" {
		t.Errorf("got %s", got)
	}
	if got := stateAfter(t, with(renames, waitFor("db-older"))...).Overrides[waiter].FormerlyAwaited; got != nil {
		t.Errorf("after a change: got %s", got)
	}
}

func TestStartAfterFollowsItsVM(t *testing.T) {
	db, forget := protectAs(vm2, "db"), ForgetVM{VM: vm2, Epoch: 1}
	for name, tt := range map[string]struct {
		cmds []Command
		want string
	}{
		"renamed":                      {[]Command{db, waitFor("db"), protectAs(vm2, "sql")}, "sql"},
		"renamed while unprotected":    {[]Command{recordAs(vm2, "db"), waitFor("db"), recordAs(vm2, "sql")}, "sql"},
		"renamed and then protected":   {[]Command{recordAs(vm2, "db"), waitFor("db"), protectAs(vm2, "sql")}, "sql"},
		"renamed while forgotten":      {[]Command{db, lowPriority(vm2), waitFor("db"), forget, protectAs(vm2, "sql")}, "sql"},
		"renamed to another VM's name": {[]Command{db, waitFor("db"), protectAs(vm2, "web")}, string(vm2)},
		"renamed to an awaited name":   {[]Command{db, waitFor("db", "sql"), protectAs(vm2, "sql")}, "sql"},
		"renamed to an invalid name":   {[]Command{db, waitFor("db"), protectAs(vm2, "sql ")}, "db"},
		"its twin keeps the name":      {[]Command{db, protectAs(successor, "db"), waitFor("db"), protectAs(vm2, "old")}, "db"},
		"named by UUID, and deleted":   {[]Command{db, waitFor(strings.ToUpper(string(vm2))), forget}, "db"},
	} {
		want := waitFor(tt.want).Set.StartAfter
		if got := stateAfter(t, tt.cmds...).Overrides[waiter].Policy.StartAfter; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: start_after is %v, want %v", name, got, want)
		}
	}
}

func TestRulesDoNotFollowNamesDuringAnUpgrade(t *testing.T) {
	s := stateAfter(t, protectAs(vm2, "db"), waitFor("db"))
	s.Level = RulesLevel - 1
	before := s.OverridesDigest()
	must.NoError(t, s.Apply(protectAs(vm2, "sql"), pos))
	for _, c := range []Command{replacement(s, NewOverride{VM: waiter}), MoveOverride{From: waiter, To: successor, Name: "app", At: stamp}} {
		if err := s.Apply(c, pos); err == nil {
			t.Errorf("%s is accepted", c.kind())
		}
	}
	if s.OverridesDigest() != before {
		t.Errorf("the overrides are %v, and an older agent's would differ", s.Overrides)
	}
}

func TestOverrideMovesOnlyFromADeletedVMToOneWithoutOtherRules(t *testing.T) {
	high := SetOverride{VM: successor, Set: haven.Policy{Priority: haven.PriorityHigh}, By: "op", At: stamp}
	for name, tt := range map[string]struct {
		meanwhile Command
		want      haven.Priority // of the successor
		refused   bool
	}{
		"nothing happens":              {SweepOverrides{Missing: []haven.VMID{vm2}, At: stamp}, haven.PriorityLow, false},
		"the new VM has the same rule": {lowPriority(successor), haven.PriorityLow, false},
		"the new VM has another rule":  {high, haven.PriorityHigh, true},
		"the old VM is back":           {protectAs(vm2, "db"), haven.PriorityMedium, true},
	} {
		s := stateAfter(t, protectAs(vm2, "db"), lowPriority(vm2), ForgetVM{VM: vm2, Epoch: 1}, protectAs(successor, "db"), tt.meanwhile)
		err := s.Apply(MoveOverride{From: vm2, To: successor, Name: "db", At: stamp}, pos)
		if errors.Is(err, ErrRejected) != tt.refused || (s.Overrides[vm2] != nil) != tt.refused {
			t.Errorf("%s: %v, and the old override is %+v", name, err, s.Overrides[vm2])
		}
		if got := s.PolicyOf(s.VMs[successor]).Priority; got != tt.want || s.Overrides[successor].Missing() {
			t.Errorf("%s: the new VM has the priority %s, and the override %+v", name, got, s.Overrides[successor])
		}
	}
}

func TestOverridesAreReplacedTogetherOrNotAtAll(t *testing.T) {
	high := NewOverride{VM: vm2, Name: "db", Policy: haven.Policy{Priority: haven.PriorityHigh}}
	s := stateAfter(t, lowPriority(vm1))
	outdated := replacement(s, high, NewOverride{VM: vm1})
	must.NoError(t, s.Apply(waitFor("db"), pos))
	invalid := replacement(s, high, NewOverride{VM: vm1, Policy: haven.Policy{Priority: "huge"}})
	before := s.OverridesDigest()
	for name, c := range map[string]ReplaceOverrides{"outdated": outdated, "invalid": invalid} {
		if err := s.Apply(c, pos); !errors.Is(err, ErrRejected) || s.OverridesDigest() != before {
			t.Errorf("%s: %v, and the overrides are %v", name, err, s.Overrides)
		}
	}
	c := replacement(s, high, NewOverride{VM: vm1})
	must.NoError(t, s.Apply(c, pos))
	must.NoError(t, s.Apply(c, pos))
	if s.Overrides[vm1] != nil || s.Overrides[waiter] == nil || s.Overrides[vm2].Name != "db" {
		t.Errorf("the overrides are %v", s.Overrides)
	}
}

func TestOverridesOfALargeSiteFitIntoOneEntry(t *testing.T) {
	site := func(vms, hosts int) (all []NewOverride) {
		var allowed []haven.HostID
		for i := range hosts {
			allowed = append(allowed, haven.HostID(fmt.Sprint("kvm-", i)))
		}
		for i := range vms {
			name := fmt.Sprint("vm-", i)
			all = append(all, NewOverride{VM: PlaceholderID(name), Name: name, Policy: haven.Policy{AllowedHosts: allowed}})
		}
		return all
	}
	for _, all := range [][]NewOverride{site(1000, 250), site(8000, 2)} {
		if _, err := PackOverrides(all); err != nil {
			t.Error(err)
		}
	}
	if _, err := PackOverrides(site(20000, 2)); err == nil {
		t.Error("20000 overrides are packed, although no entry holds them")
	}
}
