package sim_test

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

func TestMain(m *testing.M) {
	time.Local = time.UTC // Transcripts contain times.
	if flag.Parse(); *flagTranscript != "" {
		os.Exit(printTranscript(m))
	}
	os.Exit(m.Run())
}

// run plays a scenario, with its transcript when asked for.
func run(t *testing.T, s sim.Scenario) *sim.Result {
	t.Helper()
	s.Logs = true
	r := sim.Run(t, repeatable(t, s))
	if *flagTrace && !t.Failed() {
		t.Logf("%s virtual\n%s", r.Virtual, r.Transcript(true))
	}
	return r
}

func TestQuiet(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3})
}

func TestPowerCut(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		for _, h := range c.Hosts() {
			if h != c.Master() {
				h.PowerOff(false)
				break
			}
		}
		c.Sleep(10e9)
	}})
}
