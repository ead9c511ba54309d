package failover_test

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/failover"
)

func TestStorageCut(t *testing.T) {
	noBMC := func(h *failover.Host) { h.Levels, h.FenceHold.Reason = nil, haven.HoldNoDevice }
	uncovered := func(h *failover.Host) { h.Storage.Uncovered = []failover.VM{{Name: "db"}} }
	for _, tt := range []struct {
		name            string
		set             []func(*failover.Host)
		hang, powerLoss string
		shown           client.Cause // empty for no problem at all
	}{
		{"with a BMC", nil, "yyy", "yyy", ""},
		{"alone", []func(*failover.Host){noBMC}, "yyy", "yyy", ""},
		{"the BMC fails", []func(*failover.Host){func(h *failover.Host) { h.Levels[0][0].Failure = fencing.FailureAuth }}, "yyy", "yyy", client.CauseFenceDevice},
		{"a VM is not covered", []func(*failover.Host){uncovered}, "yyy", "nnn", client.CauseNotCovered},
		{"alone, and a VM is not covered", []func(*failover.Host){noBMC, uncovered}, "nnn", "nnn", client.CauseNotCovered},
		{"the device fails", []func(*failover.Host){func(h *failover.Host) { h.Storage.Devices[0].Failure = fencing.FailureAuth }}, "yyy", "nnn", client.CauseFenceDevice},
		{"alone and not tested yet", []func(*failover.Host){noBMC, func(h *failover.Host) { h.Storage.Devices[0].Tested = false }}, "uuu", "uuu", client.CauseFenceUntested},
		{"below its ledger level", []func(*failover.Host){noBMC, func(h *failover.Host) { h.Storage.AwaitsUpgrade = true }}, "nnn", "nnn", client.CauseStorageCutOff},
		{"alone at the cap", []func(*failover.Host){noBMC, func(h *failover.Host) { h.Storage.Hold.Reason = haven.HoldCap }}, "nnn", "nnn", client.CausePowerDownLimit},
	} {
		r := assess(onAll(func(h *failover.Host) {
			h.Storage = &failover.StorageCut{Devices: []failover.Device{{Name: "ceph", Tested: true, Trusted: true}}}
			for _, set := range tt.set {
				set(h)
			}
		}))
		shown := slices.ContainsFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == tt.shown }) || tt.shown == "" && len(r.Problems) == 0
		if hang, powerLoss := letters(r, hangs), letters(r, losesPower); hang != tt.hang || powerLoss != tt.powerLoss || !shown {
			t.Errorf("%s: hang %s, power loss %s, problems %+v", tt.name, hang, powerLoss, r.Problems)
		}
		if cannot := failover.CannotFence(r, "a"); cannot != (tt.hang == "nnn") {
			t.Errorf("%s: a plan would say that it cannot be fenced: %v", tt.name, cannot)
		}
	}
}
