package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// P1: a paused guest is resumed for its shutdown only if that makes no second writer.
func TestPausedGuestIsResumedOnlyIfSafe(t *testing.T) {
	web := vmID("web")
	has := func(state haven.VMState, reason string) HostView {
		return HostView{Connected: true, Inventory: haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: web, State: state, Reason: reason}}}}
	}
	paused := has(haven.VMPaused, "user")
	for name, c := range map[string]struct {
		owner, other HostView
		hold         string
		level        int
		want         bool
	}{
		"paused by its user":       {owner: paused, level: ledger.ResumeLevel, want: true},
		"older agents":             {owner: paused, level: ledger.ResumeLevel - 1},
		"paused by a migration":    {owner: has(haven.VMPaused, "migration"), level: ledger.ResumeLevel},
		"runs elsewhere":           {owner: paused, other: has(haven.VMRunning, ""), level: ledger.ResumeLevel},
		"runs on an isolated host": {owner: paused, other: HostView{Heartbeat: HeartbeatList{VMs: []haven.VMID{web}}}, level: ledger.ResumeLevel},
		"shares its disk":          {owner: paused, hold: haven.HoldRunsTwice, level: ledger.ResumeLevel},
	} {
		s := ledger.New("c")
		s.Level, s.Hosts["a"], s.Hosts["b"] = c.level, &ledger.Host{ID: "a", Boot: "1"}, &ledger.Host{ID: "b", Boot: "1"}
		in := Input{Now: time.Unix(1e9, 0), Hosts: map[haven.HostID]HostView{"a": c.owner, "b": c.other}}
		vm := &ledger.VM{ID: web, Owner: "a", Hold: haven.Hold{Reason: c.hold}}
		if got := dryRun(s, in, Config{}).shutdowns.mayResume(s, vm); got != c.want {
			t.Errorf("%s: resumed: %t", name, got)
		}
	}
}
