package ledger

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// TestOrderWithDarkHost guards P1: which hosts an order may leave out.
func TestOrderWithDarkHost(t *testing.T) {
	gone := func(host haven.HostID, boot haven.BootID, epoch haven.Epoch) FreeVM {
		return FreeVM{VM: vm1, Epoch: epoch, Host: host, Boot: boot, At: stamp}
	}
	without := func(c CommitOrder, host haven.HostID, boot haven.BootID) CommitOrder {
		c.Dark = []DarkHost{{Host: host, Boot: boot}}
		return c
	}
	aDies := []Command{opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1")}
	toB := order(vm1, 2, "b", "b1", not("b", "b1"))
	for _, tc := range []struct {
		name    string
		before  []Command
		level   int
		order   CommitOrder
		refusal string
	}{
		{"never had the VM", dead(), darkLevel, without(toB, "c", "c1"), ""},
		{
			"had the VM, and confirmed that it left", with(three(), MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1", Absent: []Absence{not("a", "a1"), not("c", "c1")}}, gone("b", "b1", 2)),
			darkLevel, without(order(vm1, 3, "b", "b1", not("b", "b1"), not("c", "c1")), "a", "a1"), "",
		},
		{"had the VM in an earlier boot", with(three(), register("a", "a2", "sa", 2)), darkLevel, without(order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1")), "a", "a2"), ""},
		{"below the level", dead(), darkLevel - 1, without(toB, "c", "c1"), "upgraded"},
		{"in another boot", dead(), darkLevel, without(toB, "c", "c0"), "registered with boot"},
		{"is the target", dead(), darkLevel, without(order(vm1, 2, "b", "b1", not("c", "c1")), "b", "b1"), "listed as dark"},
		{"is the last owner", with(three(), gone("a", "a1", 1)), darkLevel, without(order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1")), "a", "a1"), "last owner"},
		{"is a migration's target", with(with(three(), moving("a", "a1", "c", "c1", 1)), aDies...), darkLevel, without(toB, "c", "c1"), "open migration"},
		{
			"may be a manual migration's target", with(with(three(), ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredRunning, Migrating: true}), aDies...),
			darkLevel, without(toB, "c", "c1"), "by hand",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := build(t, tc.before...)
			s.Level = tc.level
			told := s.EventsOf(tc.order)
			err := s.Apply(tc.order, pos)
			if tc.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), tc.refusal) {
					t.Fatalf("got %v, want a refusal with %q", err, tc.refusal)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			dark := tc.order.Dark[0].Host
			if got := s.VMs[vm1].Order.Dark; !slices.Equal(got, []haven.HostID{dark}) || !strings.Contains(told[0].Text, "did not wait for "+string(dark)+":") {
				t.Errorf("the order records %v, and its event says %q", got, told[0].Text)
			}
		})
	}
}

// darkTwin is a second implementation of the ledger's rule for dark hosts. It reads only the
// commands that changed the ledger.
type darkTwin struct {
	given  map[haven.VMID]place
	ends   map[haven.VMID][]haven.HostID // of an open migration
	leaves map[haven.VMID]bool           // the owner saw the VM migrate
	// stopped VMs stay with their host when it boots again.
	stopped map[haven.VMID]bool
}

func (d darkTwin) take(c Command) {
	give := func(vm haven.VMID, to place) {
		d.given[vm], d.ends[vm], d.leaves[vm], d.stopped[vm] = to, nil, false, false
	}
	switch c := c.(type) {
	case ProtectVM:
		if _, known := d.given[c.VM]; !known {
			give(c.VM, place{c.Host, c.Boot})
		}
	case MoveVM:
		give(c.VM, place{c.Host, c.Boot})
	case CommitOrder:
		give(c.Order.VM, place{c.Order.Target, c.Order.TargetBoot})
	case ObserveVM:
		d.leaves[c.VM], d.stopped[c.VM] = c.Migrating, c.Desired == DesiredStopped
	case StartVM:
		d.stopped[c.VM] = false
	case BeginMigration:
		d.ends[c.VM] = []haven.HostID{c.Migration.From, c.Migration.To}
	case EndMigration:
		d.ends[c.VM] = nil
	case RegisterHost:
		for vm, at := range d.given {
			if d.stopped[vm] && at.host == c.Host {
				d.given[vm] = place{c.Host, c.Boot}
			}
		}
	}
}

func (d darkTwin) mayLeaveOut(o haven.Order, p place) bool {
	byHand := d.leaves[o.VM] && d.ends[o.VM] == nil
	return p.host != o.Target && d.given[o.VM] != p && !slices.Contains(d.ends[o.VM], p.host) && !byHand
}

// checkAlive tries an order whose dark host is alive: with and without that host's start guard, and
// with the target or another host as the VM's last.
func (d darkTwin) checkAlive(rt *rapid.T, before *State, c CommitOrder, at Position) {
	o, p := c.Order, place{c.Dark[0].Host, c.Dark[0].Boot}
	c.Dark = []DarkHost{{Host: p.host, Boot: p.boot, Alive: true}}
	enforced := Guard{Boot: p.boot, Enforced: true}
	for _, guard := range []Guard{enforced, {Boot: p.boot}, {Boot: "earlier", Enforced: true}} {
		for _, last := range []haven.HostID{o.Target, "other"} {
			trial := copyOf(before)
			trial.Level, trial.Hosts[p.host].Guard, trial.VMs[o.VM].LastHost = silentLevel, guard, last
			want := d.mayLeaveOut(o, p) && guard == enforced && last == o.Target
			if err := trial.Apply(c, at); (err == nil) != want {
				rt.Fatalf("order %s may pass %v with %+v after a run on %s: %t; the ledger says: %v", o.ID, p, guard, last, want, err)
			}
		}
	}
}

// TestDarkTwin guards P1. It takes each order that the ledger accepts in a random history, and
// tries it with each host in turn listed as dark.
func TestDarkTwin(t *testing.T) {
	outcomes := map[bool]int{}
	property.Check(t, func(rt *rapid.T) {
		s, twin := New(""), darkTwin{map[haven.VMID]place{}, map[haven.VMID][]haven.HostID{}, map[haven.VMID]bool{}, map[haven.VMID]bool{}}
		for _, h := range randomHistory(rt) {
			before := copyOf(s)
			if s.Apply(h.c, h.at) != nil || bytes.Equal(snapshotOf(rt, before), snapshotOf(rt, s)) {
				continue
			}
			if c, ok := h.c.(CommitOrder); ok {
				for _, id := range before.HostsThatMayHaveVMs() {
					trial, p, o := copyOf(before), place{id, before.Hosts[id].Boot}, c
					trial.Level = darkLevel
					o.Absent = slices.DeleteFunc(slices.Clone(c.Absent), func(a Absence) bool { return a.Host == id })
					o.Dark = []DarkHost{{Host: id, Boot: p.boot}}
					want := twin.mayLeaveOut(c.Order, p)
					if err := trial.Apply(o, h.at); (err == nil) != want {
						rt.Fatalf("order %s may leave out %v: %t; the ledger says: %v", c.Order.ID, p, want, err)
					}
					outcomes[want]++
					twin.checkAlive(rt, before, o, h.at)
				}
			}
			twin.take(h.c)
			for vm := range twin.given {
				if s.VMs[vm] == nil {
					delete(twin.given, vm)
				}
			}
		}
	}, func(lacks property.Lacks) {
		if outcomes[true] == 0 || outcomes[false] == 0 {
			lacks("the histories do not reach both outcomes: %v", outcomes)
		}
	})
}
