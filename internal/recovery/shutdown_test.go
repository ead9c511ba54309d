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
		return HostView{Connected: true, Inventory: haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: web, State: state, Reason: reason}}}}
	}
	paused, empty, now := has(haven.VMPaused, "user"), has(haven.VMShutOff, ""), time.Unix(1e9, 0)
	silent := func(listed knowledge.Span, vms ...haven.VMID) HostView {
		return HostView{Boot: "1", Observed: observed(knowledge.Heartbeat{Boot: "1", Complete: true, Listed: listed, VMs: vms})}
	}
	undated := knowledge.Span{Latest: now}
	for name, c := range map[string]struct {
		owner, other HostView
		hold         string
		level        int
		want         bool
	}{
		"paused by its user":            {owner: paused, other: empty, level: ledger.ResumeLevel, want: true},
		"older agents":                  {owner: paused, other: empty, level: ledger.ResumeLevel - 1},
		"paused by a migration":         {owner: has(haven.VMPaused, "migration"), other: empty, level: ledger.ResumeLevel},
		"runs elsewhere":                {owner: paused, other: has(haven.VMRunning, ""), level: ledger.ResumeLevel},
		"runs on an isolated host":      {owner: paused, other: silent(at(now), web), level: ledger.ResumeLevel},
		"not on an isolated host":       {owner: paused, other: silent(at(now)), level: ledger.ResumeLevel, want: true},
		"an undated heartbeat lists it": {owner: paused, other: silent(undated, web), level: ledger.ResumeLevel},
		"an undated heartbeat omits it": {owner: paused, other: silent(undated), level: ledger.ResumeLevel},
		"an old heartbeat omits it":     {owner: paused, other: silent(at(now.Add(-time.Minute))), level: ledger.ResumeLevel},
		"a host has left no list":       {owner: paused, level: ledger.ResumeLevel},
		"shares its disk":               {owner: paused, other: empty, hold: haven.HoldRunsTwice, level: ledger.ResumeLevel},
	} {
		s := ledger.New("c")
		s.Level, s.Hosts["a"], s.Hosts["b"] = c.level, &ledger.Host{ID: "a", Boot: "1"}, &ledger.Host{ID: "b", Boot: "1"}
		in := Input{Now: now, Hosts: map[haven.HostID]HostView{"a": c.owner, "b": c.other}}
		vm := &ledger.VM{ID: web, Owner: "a", Hold: haven.Hold{Reason: c.hold}}
		if got := dryRun(s, in, Config{AbsenceAge: time.Second}).shutdowns.mayResume(s, vm); got != c.want {
			t.Errorf("%s: resumed: %t", name, got)
		}
	}
}
