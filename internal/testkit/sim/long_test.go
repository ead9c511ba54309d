package sim_test

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

// holding is what a simulation holds at one moment.
type holding struct {
	goroutines int
	heap       uint64
}

func weigh() holding {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return holding{runtime.NumGoroutine(), m.HeapAlloc}
}

// leisurely has hosts speak about a fifth as often as they do by default, so that a month takes
// less than an hour.
func leisurely(yaml string) string {
	return strings.NewReplacer(
		"detection: {", "raft: {heartbeat_timeout: 8s, election_timeout: 8s, lease_timeout: 8s, commit_timeout: 4s}\n"+
			"detection: {profile: calm, report_interval: 3s, suspect_after: 6s, silence: 30s, ",
		"gossip: {", "gossip: {probe_interval: 5s, gossip_interval: 1s, push_pull_interval: 1m, ",
		"heartbeat:\n", "heartbeat:\n  interval: 5s\n  stale_after: 20s\n",
	).Replace(yaml)
}

// TestLongLife guards P8: what a cluster holds does not grow with its age. With -args
// -days N three hosts live for so many days, and each hour one of them loses its power.
func TestLongLife(t *testing.T) {
	if *flagDays == 0 {
		t.Skip("it takes minutes for each day: make days DAYS=7")
	}
	var all []holding
	r := sim.Play(t, sim.Scenario{Seed: 1, Config: leisurely, VMs: 3, Unsettled: true, Unwatched: true, Script: func(c *sim.Cluster) {
		for range *flagDays {
			for range 24 {
				h := c.Slave()
				h.PowerOff(false)
				c.Recovered(10*time.Minute, h.N())
				h.PowerOn()
				c.Sleep(time.Hour)
			}
			c.DropTranscript()
			all = append(all, weigh())
			now := all[len(all)-1]
			t.Logf("after %d days: %d goroutines, %.1f MiB", len(all), now.goroutines, float64(now.heap)/(1<<20))
		}
	}})
	for _, v := range r.Violations {
		if !strings.HasPrefix(v, "P3") { // That takes the samples of who reaches whom.
			t.Error(v)
		}
	}
	first, last := all[0], all[len(all)-1]
	if last.goroutines > first.goroutines+first.goroutines/10 {
		t.Errorf("P8: %d goroutines after the first day, %d after the last", first.goroutines, last.goroutines)
	}
	if last.heap > 2*first.heap {
		t.Errorf("P8: %d MiB after the first day, %d after the last", first.heap>>20, last.heap>>20)
	}
}
