package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// P1: a paused guest is resumed for its shutdown only if that makes no second writer.
func TestPausedGuestIsResumedOnlyIfSafe(t *testing.T) {
	web := vmID("web")
	has := func(state haven.VMState, reason string) HostView {
		return HostView{Connected: true, RawInventory: haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: web, State: state, Reason: reason}}}}
	}
	paused, empty, now := has(haven.VMPaused, "user"), has(haven.VMShutOff, ""), time.Unix(1e9, 0)
	silent := func(listed knowledge.Span, vms ...haven.VMID) HostView {
		return HostView{Boot: "1", Observed: observed(knowledge.Heartbeat{Boot: "1", Complete: true, Listed: listed, VMs: vms})}
	}
	undated := knowledge.Span{Latest: now}
	for name, c := range map[string]struct {
		owner, other HostView
		hold         string
		want         bool
	}{
		"paused by its user":            {owner: paused, other: empty, want: true},
		"paused by a migration":         {owner: has(haven.VMPaused, "migration"), other: empty},
		"runs elsewhere":                {owner: paused, other: has(haven.VMRunning, "")},
		"runs on an isolated host":      {owner: paused, other: silent(at(now), web)},
		"not on an isolated host":       {owner: paused, other: silent(at(now)), want: true},
		"an undated heartbeat lists it": {owner: paused, other: silent(undated, web)},
		"an undated heartbeat omits it": {owner: paused, other: silent(undated)},
		"an old heartbeat omits it":     {owner: paused, other: silent(at(now.Add(-time.Minute)))},
		"a host has left no list":       {owner: paused},
		"shares its disk":               {owner: paused, other: empty, hold: haven.HoldRunsTwice},
	} {
		s := ledger.New("c")
		s.Hosts["a"], s.Hosts["b"] = &ledger.Host{ID: "a", Boot: "1"}, &ledger.Host{ID: "b", Boot: "1"}
		in := Input{Now: now, Hosts: map[haven.HostID]HostView{"a": c.owner, "b": c.other}}
		vm := &ledger.VM{ID: web, Owner: "a", Hold: haven.Hold{Reason: c.hold}}
		if got := dryRun(s, in, Config{AbsenceAge: time.Second}).shutdowns.mayResume(s, vm); got != c.want {
			t.Errorf("%s: resumed: %t", name, got)
		}
	}
}
