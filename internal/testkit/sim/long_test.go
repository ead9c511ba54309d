package sim_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// resourceUse is the number of goroutines and the heap size at one moment.
type resourceUse struct {
	goroutines int
	heap       uint64
}

// weigh collects garbage, and returns what is still in use.
func weigh() resourceUse {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return resourceUse{runtime.NumGoroutine(), m.HeapAlloc}
}

// leisurely makes hosts send messages about a fifth as often as by default, so that a month takes
// less than an hour.
func leisurely(yaml string) string {
	return strings.NewReplacer(
		"detection: {", "raft: {heartbeat_timeout: 8s, election_timeout: 8s, lease_timeout: 8s, commit_timeout: 4s}\n"+
			"detection: {profile: calm, report_interval: 3s, suspect_after: 6s, silence: 30s, ",
		"gossip: {", "gossip: {probe_interval: 5s, gossip_interval: 1s, push_pull_interval: 1m, ",
		"heartbeat:\n", "heartbeat:\n  interval: 5s\n  stale_after: 20s\n",
	).Replace(yaml)
}

// loseHostWithJob cuts the power of a host that has just got the VM job, and deletes that VM after its restart.
func loseHostWithJob(c *sim.Cluster, job int) {
	h := c.Follower()
	c.UserStart(h, job)
	c.Sleep(time.Minute)
	policy := client.VMAct{Set: haven.Policy{Priority: haven.PriorityHigh}}
	if err := c.Operate(fmt.Sprintf("/v1/vms/vm%d/policy", job), policy); err != nil {
		c.Broken("set the policy of vm%d: %v", job, err)
	}
	h.PowerOff(false)
	c.Recovered(10*time.Minute, h.N(), job)
	h.PowerOn()
	c.Sleep(10 * time.Minute)
	c.UserStop(job)
	c.Sleep(time.Minute)
	for _, h := range c.Hosts() {
		h.Machine.UserUndefine(sim.VMID(job))
	}
}

// checkJobsAreGone verifies that the ledger and the hosts have no more than the given number of VMs.
func checkJobsAreGone(c *sim.Cluster, lasting int) {
	c.Ledger(func(s *ledger.State) {
		if n := len(s.VMs) + len(s.Recorded); n > lasting {
			c.Broken("the ledger has %d VMs", n)
		}
		for id, override := range s.Overrides {
			if !override.Missing() {
				c.Broken("the policy of %s will never expire", id)
			}
		}
	})
	for _, h := range c.Hosts() {
		if orders, autostarts := h.KeptVMs(); max(orders, autostarts) > lasting {
			c.Broken("%s keeps %d orders and %d autostart records", h.ID, orders, autostarts)
		}
	}
}

// TestLongLife checks P8: a cluster's memory and goroutines do not grow with its age. With
// -args -days N, three hosts run for N days. Each hour one of them loses power, and a VM comes and goes.
func TestLongLife(t *testing.T) {
	if *flagDays == 0 {
		t.Skip("it takes minutes for each day: make days")
	}
	const samplesPerDay, hoursPerSample = 4, 6
	const lastingVMs = 3
	var all []resourceUse
	r := sim.Play(t, sim.Scenario{Seed: 1, Config: leisurely, VMs: lastingVMs, Unsettled: true, Unwatched: true, Script: func(c *sim.Cluster) {
		job := lastingVMs
		for range *flagDays * samplesPerDay {
			for range hoursPerSample {
				job++
				loseHostWithJob(c, job)
				c.Sleep(48 * time.Minute)
			}
			checkJobsAreGone(c, lastingVMs)
			c.DropTranscript()
			all = append(all, weigh())
			now := all[len(all)-1]
			t.Logf("after %d hours: %d goroutines, %.1f MiB", len(all)*hoursPerSample, now.goroutines, float64(now.heap)/(1<<20))
		}
	}})
	for _, v := range r.Violations {
		if !strings.HasPrefix(v, "P3") { // P3 needs samples of connectivity, which this run does not take.
			t.Error(v)
		}
	}
	// The warm-up is the first quarter of the run, and at most one day.
	first, last := all[min(*flagDays, samplesPerDay)-1], all[len(all)-1]
	if last.goroutines > first.goroutines+first.goroutines/10 {
		t.Errorf("P8: %d goroutines after the warm-up, %d at the end", first.goroutines, last.goroutines)
	}
	if last.heap > 2*first.heap {
		t.Errorf("P8: %d MiB after the warm-up, %d at the end", first.heap>>20, last.heap>>20)
	}
}
