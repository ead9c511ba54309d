package readiness_test

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery/readiness"
)

func TestStorageCut(t *testing.T) {
	noBMC := func(h *readiness.Host) { h.Levels, h.FenceHold.Reason = nil, haven.HoldNoDevice }
	uncovered := func(h *readiness.Host) { h.Storage.Uncovered = []readiness.VM{{Name: "db"}} }
	for _, tt := range []struct {
		name            string
		set             []func(*readiness.Host)
		hang, powerLoss string
		shown           client.Cause // empty for no problem at all
	}{
		{"with a BMC", nil, "yyy", "yyy", ""},
		{"alone", []func(*readiness.Host){noBMC}, "yyy", "yyy", ""},
		{"the BMC fails", []func(*readiness.Host){func(h *readiness.Host) { h.Levels[0][0].Failure = fencing.FailureAuth }}, "yyy", "yyy", client.CauseFenceDevice},
		{"a VM is not covered", []func(*readiness.Host){uncovered}, "yyy", "nnn", client.CauseNotCovered},
		{"alone, and a VM is not covered", []func(*readiness.Host){noBMC, uncovered}, "nnn", "nnn", client.CauseNotCovered},
		{"the device fails", []func(*readiness.Host){func(h *readiness.Host) { h.Storage.Devices[0].Failure = fencing.FailureAuth }}, "yyy", "nnn", client.CauseFenceDevice},
		{"alone and not tested yet", []func(*readiness.Host){noBMC, func(h *readiness.Host) { h.Storage.Devices[0].Tested = false }}, "uuu", "uuu", client.CauseFenceUntested},
		{"below its ledger level", []func(*readiness.Host){noBMC, func(h *readiness.Host) { h.Storage.AwaitsUpgrade = true }}, "nnn", "nnn", client.CauseStorageCutOff},
		{"alone at the cap", []func(*readiness.Host){noBMC, func(h *readiness.Host) { h.Storage.Hold.Reason = haven.HoldCap }}, "nnn", "nnn", client.CausePowerDownLimit},
	} {
		r := assess(onAll(func(h *readiness.Host) {
			h.Storage = &readiness.StorageCut{Devices: []readiness.Device{{Name: "ceph", Tested: true, Trusted: true}}}
			for _, set := range tt.set {
				set(h)
			}
		}))
		shown := slices.ContainsFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == tt.shown }) || tt.shown == "" && len(r.Problems) == 0
		if hang, powerLoss := letters(r, hangs), letters(r, losesPower); hang != tt.hang || powerLoss != tt.powerLoss || !shown {
			t.Errorf("%s: hang %s, power loss %s, problems %+v", tt.name, hang, powerLoss, r.Problems)
		}
		if cannot := readiness.CannotFence(r, "a"); cannot != (tt.hang == "nnn") {
			t.Errorf("%s: a plan would say that it cannot be fenced: %v", tt.name, cannot)
		}
	}
}
