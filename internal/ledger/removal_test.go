package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func removing(host haven.HostID) SetRemoval {
	return SetRemoval{Host: host, On: true, By: "op", At: stamp}
}

func unlisted(host haven.HostID, boot haven.BootID) RemoveHost {
	return RemoveHost{Host: host, Boot: boot, LeavesSettings: true, By: "op", At: stamp}
}

func atRemovalLevel(t *testing.T, cmds ...Command) *State {
	t.Helper()
	s := build(t, three()...)
	s.Level = removalLevel
	for _, c := range cmds {
		mustApply(t, s, c)
	}
	return s
}

func TestRemovalOfLiveHost(t *testing.T) {
	stopped := ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped}
	armed := DeclareWatchdog{Host: "b", Boot: "b1", State: "sb", Incarnation: 1, Number: 1, Watchdog: haven.Watchdog{Bound: time.Minute, Stores: []string{"s"}}}
	for name, c := range map[string]struct {
		before []Command
		do     Command
		reject string
	}{
		"drained":               {[]Command{removing("b")}, unlisted("b", "b1"), ""},
		"again":                 {[]Command{removing("b"), unlisted("b", "b1")}, unlisted("b", "b1"), ""},
		"not begun":             {nil, unlisted("b", "b1"), "not confirmed off"},
		"cancelled":             {[]Command{removing("b"), SetRemoval{Host: "b", By: "op"}}, unlisted("b", "b1"), "not confirmed off"},
		"stays in the files":    {[]Command{removing("b")}, RemoveHost{Host: "b", Boot: "b1", By: "op"}, "not confirmed off"},
		"runs a VM":             {[]Command{removing("a")}, unlisted("a", "a1"), "not confirmed off"},
		"has a stopped VM":      {[]Command{stopped, removing("a")}, unlisted("a", "a1"), "not confirmed off"},
		"is in an incident":     {[]Command{removing("b"), opened("i1", "b", "b1")}, unlisted("b", "b1"), "not confirmed off"},
		"has an armed watchdog": {[]Command{armed, removing("b")}, unlisted("b", "b1"), "still armed"},
		"a second at once":      {[]Command{removing("b")}, removing("c"), "b is being removed"},
		"end of maintenance":    {[]Command{removing("b")}, SetMaintenance{Host: "b", By: "op"}, "--cancel"},
		"forgets a stopped VM": {
			[]Command{stopped, SetRemoval{Host: "a", On: true, ForgetStoppedVMs: true, By: "op"}},
			RemoveHost{Host: "a", Boot: "a1", LeavesSettings: true, ForgetStoppedVMs: true, By: "op"},
			"",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := atRemovalLevel(t, c.before...)
			was := text(t, s)
			err := s.Apply(c.do, pos)
			if c.reject == "" && (err != nil || len(s.Hosts) != 2) {
				t.Errorf("%d hosts are left: %v", len(s.Hosts), err)
			}
			if c.reject != "" && (err == nil || !strings.Contains(err.Error(), c.reject) || text(t, s) != was) {
				t.Errorf("got %v, want a rejection with %q that changes nothing", err, c.reject)
			}
		})
	}
}

func TestCancelledRemovalEndsOnlyItsOwnMaintenance(t *testing.T) {
	cancel := SetRemoval{Host: "b", By: "op"}
	if h := atRemovalLevel(t, removing("b"), removing("b"), cancel).Hosts["b"]; h.Maintenance != nil || h.Removal != nil {
		t.Errorf("maintenance %v and removal %v are left", h.Maintenance, h.Removal)
	}
	if atRemovalLevel(t, SetMaintenance{Host: "b", On: true, By: "op"}, removing("b"), cancel).Hosts["b"].Maintenance == nil {
		t.Error("the operator's own maintenance was ended")
	}
}

// A cluster that grows to 1 000 hosts, shrinks and grows again needs no more slots than it has hosts.
func TestSlotsOfRemovedHostsAreGivenAgain(t *testing.T) {
	const hosts = 1000
	s := atRemovalLevel(t)
	join := func(id haven.HostID) uint16 {
		c := register(id, "boot", "state", 1)
		c.Level = Newest
		if err := s.Apply(c, pos); err != nil {
			t.Fatal(err)
		}
		return s.Hosts[id].Slot
	}
	name := func(round, i int) haven.HostID { return haven.HostID(fmt.Sprintf("kvm-%d-%d", round, i)) }
	for i := 4; i <= hosts; i++ {
		join(name(1, i))
	}
	for i := 4; i <= hosts; i++ {
		for _, c := range []Command{removing(name(1, i)), unlisted(name(1, i), "boot")} {
			if err := s.Apply(c, pos); err != nil {
				t.Fatal(err)
			}
		}
	}
	if slot := join(name(1, 500)); slot != 500 {
		t.Errorf("a host that returns got slot %d, and its records are in slot 500", slot)
	}
	for i := 5; i <= hosts; i++ {
		join(name(2, i))
	}
	if err := s.checkSlots(); err != nil || s.LastSlot != hosts || len(s.Hosts) != hosts || s.FreeSlots != nil {
		t.Errorf("%d hosts have %d slots, %d are free: %v", len(s.Hosts), s.LastSlot, len(s.FreeSlots), err)
	}
}
