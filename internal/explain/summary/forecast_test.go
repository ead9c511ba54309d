package summary

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestTally(t *testing.T) {
	moves, stuck := client.WhatIfVM{To: "h1", Runs: 11600}, client.WhatIfVM{Hold: haven.HoldFenceBlocked}
	for _, tt := range []struct {
		vms     []client.WhatIfVM
		locks   []client.LockWait
		outcome client.Outcome
		want    string
	}{
		{nil, nil, client.OutcomeNothing, "no VM would be affected"},
		{[]client.WhatIfVM{{Unprotected: true}}, nil, client.OutcomeNothing, "1 unprotected VM would stay down"},
		{[]client.WhatIfVM{{To: "h1", Runs: 300}}, nil, client.OutcomeRecovers, "1 VM would restart in about 1 s"},
		{[]client.WhatIfVM{moves, moves}, nil, client.OutcomeRecovers, "both VMs would restart in about 12 s"},
		{
			[]client.WhatIfVM{moves, moves, moves},
			[]client.LockWait{{End: client.LockEndUnknown}},
			client.OutcomeRecovers,
			"all 3 VMs would restart in about 12 s, plus an unknown wait for disk locks",
		},
		{[]client.WhatIfVM{moves, {}}, nil, client.OutcomePartial, "1 VM would restart in about 12 s; 1 VM would stay down"},
		{[]client.WhatIfVM{stuck, stuck}, nil, client.OutcomeBlocked, "2 VMs would stay down (nothing could confirm that the host is off)"},
		{[]client.WhatIfVM{{RecoveredBy: haven.ManagerNova}}, nil, client.OutcomeRecovers, "OpenStack Nova would recover 1 guest in its own time"},
	} {
		if got := TallyVMs(tt.vms, tt.locks); got.Clause() != tt.want || got.Outcome() != tt.outcome {
			t.Errorf("got %s: %s; want %s: %s", got.Outcome(), got.Clause(), tt.outcome, tt.want)
		}
	}
}

// The host of a forecast is running, so its confirmation must not be offered for pasting.
func TestFixConfirmsNoRunningHost(t *testing.T) {
	for _, reason := range []string{haven.HoldFenceBlocked, haven.HoldNoDevice, haven.HoldCap, haven.HoldNotCovered, haven.HoldHostShutDown, haven.HoldLocked} {
		if fix := Fix(reason, "h2", "web"); fix == "" || strings.Contains(fix, "confirm h2") {
			t.Errorf("%s: %q", reason, fix)
		}
	}
}
