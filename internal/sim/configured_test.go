package sim_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/sim"
)

// responding adds a response to the one that a seed has drawn.
func responding(response string) func(string) string {
	return func(yaml string) string {
		return strings.Replace(yaml, "\nresponse: {", "\nresponse: {"+response+", ", 1)
	}
}

// TestConfiguredSeeds plays random faults under what seeds do not configure, and checks all
// promises (P1 to P7).
func TestConfiguredSeeds(t *testing.T) {
	if underRace {
		t.Skip("scripts play these configurations under the race detector")
	}
	for _, tt := range []struct {
		name string
		s    sim.Scenario
	}{
		{"isolation, power-off", sim.Scenario{Config: responding("isolation: {action: power-off, delay: 20s}")}},
		{"isolation, shutdown", sim.Scenario{Config: responding("isolation: {action: shutdown, delay: 20s, shutdown_timeout: 30s}")}},
		{"storage lost", sim.Scenario{Config: responding("storage_lost: {action: restart-elsewhere, delay: 30s}")}},
		{"pills", sim.Scenario{Config: fencingOf("action: off\n  poison_pill: true\n  watchdog: {device: /dev/watchdog}")}},
		{"outlets", sim.Scenario{Supplies: 2}},
		{"reboot", sim.Scenario{Config: fencingOf("action: reboot")}},
		{"no store", sim.Scenario{NoBeats: true}},
	} {
		for _, seed := range seeds(1) {
			t.Run(fmt.Sprintf("%s/%d", tt.name, seed), func(t *testing.T) {
				t.Parallel()
				s := chaos(seed, nil)
				s.Supplies, s.NoBeats = tt.s.Supplies, tt.s.NoBeats
				if drawn := s.Config; tt.s.Config != nil {
					s.Config = func(yaml string) string { return tt.s.Config(drawn(yaml)) }
				}
				run(t, s)
			})
		}
	}
}
