package views

import (
	"testing"

	"github.com/haven-ha/haven"
)

func TestOnlyARegularHandOverCountsAsMigrating(t *testing.T) {
	state := func(s haven.VMState, reason string) haven.VMInfo { return haven.VMInfo{State: s, Reason: reason} }
	absent, incoming := haven.VMInfo{}, state(haven.VMIncoming, "")
	for name, tt := range map[string]struct {
		source, target haven.VMInfo
		want           bool
	}{
		"the source has paused it":            {state(haven.VMPaused, "migration"), absent, true},
		"it has left before the target lists": {state(haven.VMShutOff, "migrated"), absent, true},
		"the source has undefined it":         {state(haven.VMShutOff, ""), incoming, true},
		"the source's QEMU is exiting":        {state(haven.VMUnknown, ""), state(haven.VMRunning, ""), true},
		"neither host knows of it":            {state(haven.VMUnknown, ""), absent, false},
		"it has crashed":                      {state(haven.VMShutOff, "crashed"), absent, false},
		"the source cannot resume it":         {state(haven.VMPaused, "api-error"), incoming, false},
	} {
		if got := movesOver(tt.source, tt.target); got != tt.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
