package failover_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

func plugNotAccepted() change {
	return withReport(func(f *failover.Facts) { f.PlugAccepted = false })
}

func TestPulledPlugFailsTheCheckUnlessAccepted(t *testing.T) {
	const fails, warns, pending = "blocking power-loss-needs-operator", "warning power-loss-needs-operator", "pending power-loss-needs-operator"
	locksStay := onB(func(h *failover.Host) {
		h.Locks = []client.LockWait{{Place: "/srv", VMs: []haven.VMID{"b-0"}, End: client.LockEndRelease, UnreleasedEnd: client.LockEndNever}}
	})
	outletFails := levels([]recovery.Device{workingDevice("bmc")}, []recovery.Device{{Name: "psu", Tested: true, Failure: fencing.FailureUnreachable}})
	for name, tt := range map[string]struct {
		set            change
		problems, text string
	}{
		"only BMCs":                   {allOf(), fails, "haven config set fencing.pulled_plug=operator"},
		"settings in files":           {withReport(func(f *failover.Facts) { f.SettingsInFiles = true }), fails, "add pulled_plug: operator"},
		"watchdogs":                   {watchdogs, "", ""},
		"leases":                      {withLeases, "", ""},
		"storage fencing":             {storageCut, "", ""},
		"one host has no lease":       {allOf(withLeases, withoutLease("b", "it is a virtual machine")), fails + ", warning no-storage-lease", ""},
		"an outlet fails":             {outletFails, fails + ", warning fence-device-fails", ""},
		"a cut does not cover one VM": {allOf(storageCut, uncovered), fails + ", warning not-covered-by-storage-cut", ""},
		"a cut leaves the locks":      {allOf(storageCut, locksStay), fails, "VMs stay down: its locks would keep its VMs on /srv"},
		"a lease is awaited":          {allOf(withLeases, leaseAwaited("b")), pending, "no storage lease is declared yet"},
		"a standby is about to end":   {allOf(withLeases, leaseStandby("b", "no other host could take over")), pending, "on standby"},
		"a standby has its cause":     {allOf(withLeases, disarm, leaseStandby("abc", "recovery is disarmed")), "blocking disarmed", ""},
		"a new fault comes first":     {stranded(haven.HoldCapacity), "blocking no-capacity, " + fails, ""},
		"an upgrade is under way":     {withReport(func(f *failover.Facts) { f.Upgrading = true }), warns, "After the upgrade"},
	} {
		t.Run(name, func(t *testing.T) {
			r := assess(plugNotAccepted(), tt.set)
			passes := tt.problems == "" || tt.problems == warns
			if levelsAndCauses(r) != tt.problems || (r.State == client.ReadinessReady) != passes || !strings.Contains(fmt.Sprint(r.Problems), tt.text) {
				t.Errorf("want %q with %q, got %+v", tt.problems, tt.text, r)
			}
			accepted := assess(tt.set)
			if outcomeLetters(accepted, hangs) == "yyy" && accepted.State != client.ReadinessReady {
				t.Errorf("accepted, but got %+v", accepted)
			}
		})
	}
}

func TestInactiveGuardFailsTheCheckExceptDuringTheUpgrade(t *testing.T) {
	unguarded := onB(func(h *failover.Host) { h.Health.Unguarded = "no hook" })
	r := assess(watchdogs, unguarded)
	if r.State != client.ReadinessNotReady || outcomeLetters(r, hangs) != "yyy" || !strings.Contains(r.Summary, "b: starts by hand are not checked: no hook") {
		t.Errorf("got %+v", r)
	}
	r = assess(watchdogs, unguarded, withReport(func(f *failover.Facts) { f.Upgrading = true }))
	if r.State != client.ReadinessReady || levelsAndCauses(r) != "warning start-guard-inactive" {
		t.Errorf("during the upgrade: %+v", r)
	}
}
