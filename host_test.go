package haven_test

import (
	"fmt"
	"testing"

	"github.com/haven-ha/haven"
)

// TestDepartures guards P1: a VM that left is named until it is known to be back.
func TestDepartures(t *testing.T) {
	var d haven.Departures
	var last haven.Inventory
	for i, step := range []struct {
		state  haven.VMState // none: it is not listed
		reason string
		named  bool
	}{
		{haven.VMRunning, "booted", false},
		{haven.VMCrashed, "", false},
		{haven.VMMigrating, "", true},
		{haven.VMRunning, "migration-failed", false},
		{haven.VMShutOff, "migrated", true},
		{haven.VMShutOff, "unknown", true},
		{haven.VMUnknown, "", true},
		{"", "", true},
		{haven.VMIncoming, "", false},
		{haven.VMPaused, "migration", true},
		{haven.VMShutOff, "destroyed", false},
	} {
		var now haven.Inventory
		if step.state != "" {
			now.VMs = []haven.VMInfo{{ID: "web", State: step.state, Reason: step.reason}}
		}
		if d, last = d.After(last, now), now; d.Has("web") != step.named || d.Has("db") {
			t.Errorf("step %d, %s (%s): %v", i, step.state, step.reason, d)
		}
	}
}

func TestArrivalDatesADeparture(t *testing.T) {
	leaving := func(d haven.Departures, id haven.VMID) haven.Departures {
		return d.After(haven.Inventory{}, haven.Inventory{VMs: []haven.VMInfo{{ID: id, State: haven.VMMigrating}}})
	}
	d := leaving(haven.Departures{}, "web")
	if !d.LeftBefore("web", 2) || d.LeftBefore("db", 2) {
		t.Errorf("only web left before migration 2: %v", d)
	}
	d = d.WithArrival("web", 2)
	if d.Has("web") || !d.HasArrival("web", 2) || d.HasArrival("web", 3) {
		t.Errorf("web is back by migration 2: %v", d)
	}
	d = leaving(d, "web")
	if !d.Has("web") || !d.LeftBefore("web", 3) {
		t.Errorf("web left before migration 3: %v", d)
	}
	for i := range len(d) + 1 {
		if d.LeftBefore("web", 2) {
			t.Errorf("after %d other departures, web seems to have left before its arrival: %v", i, d)
		}
		d = leaving(d, haven.VMID(fmt.Sprint(i)))
	}
}

func TestLatestDepartureStays(t *testing.T) {
	inventory := func(state haven.VMState) haven.Inventory {
		inv := haven.Inventory{VMs: []haven.VMInfo{{ID: "web", State: state, Reason: "migrated"}}}
		for i := range 20 {
			inv.VMs = append(inv.VMs, haven.VMInfo{ID: haven.VMID(fmt.Sprint(i)), State: haven.VMShutOff, Reason: "migrated"})
		}
		return inv
	}
	runs, left := inventory(haven.VMRunning), inventory(haven.VMShutOff)
	if d := (haven.Departures{}).After(haven.Inventory{}, runs).After(runs, left).After(left, left); !d.Has("web") {
		t.Errorf("those that left long ago pushed it out: %v", d)
	}
}

// TestDeparturesMiss guards P1: a host knows when it does not name all VMs that may be leaving.
func TestDeparturesMiss(t *testing.T) {
	for _, c := range []struct {
		state  haven.VMState
		vms    int
		misses bool
	}{{haven.VMRunning, 9, false}, {haven.VMIncoming, 9, false}, {haven.VMMigrating, 8, false}, {haven.VMMigrating, 9, true}, {haven.VMUnknown, 1, true}} {
		var inv haven.Inventory
		for i := range c.vms {
			inv.VMs = append(inv.VMs, haven.VMInfo{ID: haven.VMID(fmt.Sprint(i)), State: c.state})
		}
		if (haven.Departures{}).After(inv, inv).Misses(inv) != c.misses {
			t.Errorf("%+v: it is the other way round", c)
		}
	}
}
