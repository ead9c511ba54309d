package recovery

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// P1: a master never advises resuming a copy that an older master has found to be stale.
func TestStaleCopyHoldOfAnOlderMasterIsRecognised(t *testing.T) {
	for detail, stale := range map[string]bool{
		"it runs on b; what a has, paused, is an old rest of its migration: virsh destroy it there, and never resume it": true,
		"its migration broke off and left it paused; when no other host has a copy of it: virsh resume web":              false,
	} {
		vm := &ledger.VM{Migrating: true, Hold: haven.Hold{Reason: haven.HoldPaused, Detail: detail}}
		if got := New(Config{}).locations.hasStaleCopy(vm); got != stale {
			t.Errorf("%q: stale is %t", detail, got)
		}
	}
}

func TestWatchdogPartOfAHoldIsCorrected(t *testing.T) {
	for _, tt := range []struct {
		hold haven.Hold
		want string
	}{
		{haven.Hold{Detail: "no BMC. Timer off. Confirm.", Watchdog: "Timer off"}, "no BMC. Timer on. Confirm."},
		{haven.Hold{Detail: "too many hosts are down"}, ""},
	} {
		m, got := New(Config{}), ""
		m.incidents.refreshWatchdogHold(&ledger.Incident{Hold: tt.hold}, HostView{Watchdog: "Timer on"})
		for _, c := range m.out.Commands {
			got = c.(ledger.NoteIncident).Hold.Detail
		}
		if got != tt.want {
			t.Errorf("%q became %q, want %q", tt.hold.Detail, got, tt.want)
		}
	}
}
