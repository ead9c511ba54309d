package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// profiled changes the profile of a scenario.
func profiled(s sim.Scenario, profile config.Profile) sim.Scenario {
	s.Config = func(yaml string) string {
		return strings.Replace(yaml, "detection: {", "detection: {profile: "+string(profile)+", ", 1)
	}
	return s
}

// standsStill briefly freezes the master or a follower, and reports whether that led to a power command or
// a start.
func standsStill(t *testing.T, profile config.Profile, master bool, length time.Duration, seed uint64) (acted bool) {
	t.Helper()
	run(t, profiled(sim.Scenario{Seed: seed, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		if master {
			h = c.Master()
		}
		c.Sleep(time.Duration(c.Rand().Int64N(int64(2 * time.Second)))) // Vary the phase relative to heartbeats and reports.
		h.Freeze(true)
		c.Sleep(length)
		h.Freeze(false)
		c.Sleep(20 * time.Second)
		acted = c.Count(sim.BMCOff)+c.Count(sim.StartCall) > 0
	}}, profile))
	return acted
}

// hangs freezes a host permanently, and returns the time until its VM runs elsewhere.
func hangs(t *testing.T, profile config.Profile, master bool, seed uint64) (after time.Duration) {
	t.Helper()
	run(t, profiled(sim.Scenario{Seed: seed, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		if master {
			h = c.Master()
		}
		c.Sleep(time.Duration(c.Rand().Int64N(int64(2 * time.Second))))
		begun := c.Now()
		h.Freeze(true)
		c.Recovered(2*time.Minute, h.N())
		after = c.Now() - begun
	}}, profile))
	return after
}

// TestStallTolerance guards P4: Haven does not act on a stall that is shorter than the profile's silence.
// With -args -table N it searches for the longest tolerated stall and prints the table of
// docs/reference/performance.md.
func TestStallTolerance(t *testing.T) {
	if *flagTable == 0 {
		if standsStill(t, config.ProfileNormal, false, 7*time.Second, 1) {
			t.Error("a stall of 7 s led to a power command or a start")
		}
		return
	}
	seeds := 5 * *flagTable
	for _, profile := range []config.Profile{config.ProfileFast, config.ProfileNormal, config.ProfileCalm} {
		for _, master := range []bool{false, true} {
			const step = 250 * time.Millisecond
			quiet, acted := time.Duration(0), time.Minute
			for acted-quiet > step {
				length := ((quiet + acted) / 2).Truncate(step)
				worst := false
				for seed := 1; seed <= seeds && !worst; seed++ {
					worst = standsStill(t, profile, master, length, uint64(seed))
				}
				if worst {
					acted = length
				} else {
					quiet = length
				}
			}
			var recovery []time.Duration
			for seed := range seeds {
				recovery = append(recovery, hangs(t, profile, master, uint64(seed+1)))
			}
			slices.Sort(recovery)
			who := "another host"
			if master {
				who = "the master's host"
			}
			t.Logf("| `%s` | %s | %.2f | %.1f (%.1f–%.1f) |", profile, who, quiet.Seconds(),
				recovery[len(recovery)/2].Seconds(), recovery[0].Seconds(), recovery[len(recovery)-1].Seconds())
		}
	}
}
