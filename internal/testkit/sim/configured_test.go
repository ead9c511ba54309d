package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// responding adds a response to the one that a seed has drawn.
func responding(response string) func(string) string {
	return func(yaml string) string {
		return strings.Replace(yaml, "\nresponse: {", "\nresponse: {"+response+", ", 1)
	}
}

// fenceWithoutStore lets network and helper alone decide.
func fenceWithoutStore(yaml string) string { return "fence_without_store: true" + yaml }

// together makes a scenario one of these kinds of faults, with the outlets that they need.
func together(s sim.Scenario, kinds ...string) sim.Scenario {
	if s.Script = sim.Together(kinds...); slices.Contains(kinds, sim.Outlet) {
		s.Supplies = 2
	}
	return s
}

// configuredInShort is how many of the configurations short tests play.
const configuredInShort = 7

// TestConfiguredSeeds plays random faults under what seeds do not configure, and checks all
// promises (P1 to P7).
func TestConfiguredSeeds(t *testing.T) {
	if race.Enabled {
		t.Skip("scripts play these configurations under the race detector")
	}
	failedBefore := map[string][]uint64{
		"storage lost": {20814545}, // A second cut in one incident.
		"reboot": {
			20814443,  // A host is fenced while two others are shut down.
			271245005, // An operator's power-on reaches a master that has just stepped down.
		},
		"leases": {
			271205008, // A host loses power while its only VM, an unprotected one, migrates.
			271225012, // P9: a heartbeat listed a VM for a start that was then refused, and dated its outage.
			271325000, // P9: a heartbeat whose write had hung for 9 s dated an outage.
		},
		"leases alone": {
			271345001, // P9: the same on two stores, whose hung writes landed 2 s apart.
			271355003, // A host boots without either network, and its old session is ended just as they return.
		},
		"no store, and fenced all the same": {
			208215011, // A delegate sends a cut before its own ledger has it.
		},
		"no store, with the guard": {
			20814205, // A restore ends a migration whose target then goes dark.
			20818055, // The master cannot commit for 7 s while a VM starts.
		},
		"no store": {
			20814304, // Another BMC takes over the address during a power reading.
			20814339, // The survivor of a quorum recovery hangs.
			20814855, // The master freezes just after a VM was started on it by hand.
		},
	}
	for i, tt := range []struct {
		name string
		s    sim.Scenario
	}{
		{"isolation, power-off", sim.Scenario{Config: responding("isolation: {action: power-off, delay: 20s}")}},
		{"isolation, shutdown", sim.Scenario{Config: responding("isolation: {action: shutdown, delay: 20s, shutdown_timeout: 30s}")}},
		{"storage lost", sim.Scenario{Config: responding("storage_lost: {action: restart-elsewhere, delay: 30s}")}},
		{"pills", sim.Scenario{Config: fencingOf("action: off\n  poison_pill: true\n  watchdog: {device: /dev/watchdog}")}},
		{"outlets", sim.Scenario{Supplies: 2}},
		{"reboot", sim.Scenario{Config: fencingOf("action: reboot")}},
		{"no store", sim.Scenario{NoHeartbeats: true}},
		{"no store, and fenced all the same", sim.Scenario{NoHeartbeats: true, Config: fenceWithoutStore}},
		{"blink", sim.Scenario{Config: fencingOf("action: blink")}},
		{"none", sim.Scenario{Config: fencingOf("action: none")}},
		{"failback", sim.Scenario{Config: strings.NewReplacer(
			"migration: {", "migration: {failback_after_failure: true, failback_delay: 10s, ", "{shutdown: {", "{shutdown: {restart_after: 20s, ").Replace}},
		{"fence after a shutdown", sim.Scenario{Config: strings.NewReplacer("{shutdown: {", "{shutdown: {restart_after: 20s, fence: true, ").Replace}},
		{"no store, with the guard", sim.Scenario{NoHeartbeats: true, Guard: true}},
		{"no store, and starts by hand", sim.Scenario{NoHeartbeats: true, Guard: true, HandStarts: true}},
		{"leases", sim.Scenario{StorageLeases: true, Guard: true, HandStarts: true}},
		{"leases alone", sim.Scenario{StorageLeases: true, Guard: true, Config: replaced("levels: [[bmc]]", "levels: []")}},
	} {
		for _, seed := range seedsAnd(1, failedBefore[tt.name]...) {
			t.Run(fmt.Sprintf("%s/%d", tt.name, seed), func(t *testing.T) {
				if i >= configuredInShort && testing.Short() {
					t.Skip("scripts play this configuration in short tests")
				}
				t.Parallel()
				s := chaos(seed, nil)
				s.Supplies, s.NoHeartbeats, s.Guard, s.HandStarts = tt.s.Supplies, tt.s.NoHeartbeats, tt.s.Guard, tt.s.HandStarts
				if s.StorageLeases = tt.s.StorageLeases; s.StorageLeases {
					s.Cuts = false // Their VMs have disks outside the NFS mounts.
				}
				if drawn := s.Config; tt.s.Config != nil {
					s.Config = func(yaml string) string { return tt.s.Config(drawn(yaml)) }
				}
				run(t, s)
			})
		}
	}
}
