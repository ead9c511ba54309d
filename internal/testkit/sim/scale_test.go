package sim_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/cost"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// bill is what a cluster spends while nothing happens, and how it does when hosts fail.
type bill struct {
	hosts, vms  int
	cpu         time.Duration // of the whole simulation, for each host and minute
	heap        uint64        // of the whole simulation, for each host
	gossip, api float64       // octets a second that a host sends that is not the master
	master      float64       // octets a second that the master sends
	leader      haven.HostID  // the master at that time
	masterCPU   float64       // of a core
	records     float64       // heartbeats a second that a host reads that has no vote
	found       time.Duration // from a power cut to the verdict, for the last of the hosts
	restarted   time.Duration // and until the last of their VMs ran elsewhere
	replaced    time.Duration // from a power cut of the master's host to the verdict of the next master
	cold        time.Duration // from the start of all hosts at once until the last one is healthy
	coldRun     time.Duration // and until the last VM ran
	snapshot    int           // octets of the ledger after that
}

// quieten waits until the news of who has joined is not passed on any more: until gossip has
// fallen to a tenth of the most that memberlist sends, three packets five times a second.
func quieten(c *sim.Cluster) {
	const span, most = 5, 3 * 1400 * 5
	sent := func() (octets float64) {
		for _, h := range c.Hosts() {
			octets += float64(h.Traffic().Gossip)
		}
		return octets / float64(len(c.Hosts()))
	}
	for end := c.Now() + 10*time.Minute; c.Now() < end; {
		before := sent()
		if c.Sleep(span * time.Second); (sent()-before)/span < most/10 {
			return
		}
	}
	c.Broken("gossip does not come to rest")
}

// idle counts what a cluster spends that has nothing to do.
func (k *bill) idle(c *sim.Cluster, d time.Duration, p *cost.Profiler) {
	master, before := c.Master(), map[*sim.Host]sim.Traffic{}
	for _, h := range c.Hosts() {
		before[h] = h.Traffic()
	}
	voters, others := c.Voters(), 0
	k.leader = master.ID
	p.Toggle()
	begun := cost.CPU()
	c.Sleep(d)
	k.cpu = time.Duration(float64(cost.CPU()-begun) / d.Minutes() / float64(k.hosts))
	p.Toggle()
	for _, h := range c.Hosts() {
		now := h.Traffic()
		gossip, api := float64(now.Gossip-before[h].Gossip)/d.Seconds(), float64(now.API-before[h].API)/d.Seconds()
		if !slices.Contains(voters, h.ID) {
			k.records, others = k.records+float64(now.Records-before[h].Records)/d.Seconds(), others+1
		}
		if h == master {
			k.master = gossip + api
			continue
		}
		k.gossip += gossip / float64(k.hosts-1)
		k.api += api / float64(k.hosts-1)
	}
	k.records /= float64(max(1, others))
	k.heap = weigh().heap / uint64(k.hosts)
}

// Of the clusters that the table is about: each host has so many VMs, and so many hosts fail.
const (
	vmsPerHost = 20
	hostsLost  = 5
)

// lose cuts the power of some hosts at once and waits for their VMs.
func (k *bill) lose(c *sim.Cluster) {
	var lost []*sim.Host
	var vms []int
	voters := c.Voters()
	for _, h := range slices.Backward(c.Hosts()) {
		if len(lost) == hostsLost || slices.Contains(voters, h.ID) {
			continue
		}
		lost = append(lost, h)
		for n := h.N(); n <= k.vms; n += k.hosts {
			vms = append(vms, n)
		}
	}
	begun := c.Now()
	for _, h := range lost {
		h.PowerOff(false)
	}
	c.Until("verdicts", time.Minute, func() bool {
		m := c.Master()
		return m != nil && !slices.ContainsFunc(lost, func(h *sim.Host) bool { return m.Agent().Verdict(h.ID) != haven.VerdictDead })
	})
	k.found = c.Now() - begun
	c.Recovered(10*time.Minute, vms...)
	k.restarted = c.Now() - begun
}

// succeed has the master's host lose its power.
func (k *bill) succeed(c *sim.Cluster) {
	old, begun := c.Master(), c.Now()
	old.PowerOff(false)
	c.Until("another master's verdict", time.Minute, func() bool {
		m := c.Master()
		return m != nil && m != old && m.Agent().Verdict(old.ID) == haven.VerdictDead
	})
	k.replaced = c.Now() - begun
	c.Recovered(time.Minute, old.N())
}

// startAll has all hosts lose their power, and gives it back to all at once.
func (k *bill) startAll(c *sim.Cluster) {
	for _, h := range c.Hosts() {
		h.PowerOff(false)
	}
	c.Sleep(5 * time.Second)
	begun := c.Now()
	for _, h := range c.Hosts() {
		h.PowerOn()
	}
	c.Until("healthy hosts", 5*time.Minute, func() bool {
		m := c.Master()
		return m != nil && !slices.ContainsFunc(c.Hosts(), func(h *sim.Host) bool { return m.Agent().Verdict(h.ID) != haven.VerdictHealthy })
	})
	k.cold = c.Now() - begun
	vms := make([]int, k.vms)
	for i := range vms {
		vms[i] = i + 1
	}
	c.Recovered(10*time.Minute, vms...)
	k.coldRun = c.Now() - begun
	snapshot, err := c.Master().Agent().Ledger().Snapshot()
	if err != nil {
		c.Broken("no snapshot: %v", err)
	}
	k.snapshot = len(snapshot)
}

// measure plays one cluster.
func measure(t *testing.T, hosts int, d time.Duration, fail bool) bill {
	t.Helper()
	k := bill{hosts: hosts, vms: hosts * vmsPerHost}
	// The storage of a larger cluster takes more starts at once.
	config := func(yaml string) string {
		return strings.Replace(yaml, "restart: {", fmt.Sprintf("restart: {max_starts_total: %d, ", max(64, hosts)), 1)
	}
	var p *cost.Profiler
	if fail {
		p = cost.NewProfiler(t)
	}
	r := sim.Play(t, sim.Scenario{Seed: 1, Hosts: hosts, VMs: k.vms, Config: config, Unsettled: true, Unwatched: true, Script: func(c *sim.Cluster) {
		quieten(c)
		k.idle(c, d, p)
		if fail {
			k.lose(c)
			k.succeed(c)
			k.startAll(c)
		}
		for _, twice := range c.World.Violations() {
			t.Error(twice)
		}
	}})
	for _, v := range r.Violations {
		if strings.HasPrefix(v, "SIM") { // Of others an unwatched cluster is accused wrongly.
			t.Error(v)
		}
	}
	k.masterCPU = p.Of(k.leader).Seconds() / d.Seconds()
	return k
}

// TestCostPerHost guards that a host does not send more because there are more hosts. With
// -args -scale 25,100 it prints the figures of docs/dev/benchmarks.md instead.
func TestCostPerHost(t *testing.T) {
	race.Skip(t)
	if *flagScale == "" {
		few, many := measure(t, 4, 10*time.Second, false), measure(t, 16, 10*time.Second, false)
		if few.gossip+few.api == 0 || many.gossip+many.api > 2*(few.gossip+few.api) {
			t.Errorf("each of 4 hosts sends %.0f octets a second, each of 16 %.0f", few.gossip+few.api, many.gossip+many.api)
		}
		// With four times the VMs, the master sends each host little more than before.
		if few, many := few.master/3, many.master/15; many > 1.5*few {
			t.Errorf("the master sends each of 4 hosts %.0f bytes a second, each of 16 %.0f", few, many)
		}
		// Its own two, those of five voters, and of the next three by name.
		if most := 2 * 9.0 * 1.2; many.records == 0 || many.records > most {
			t.Errorf("each of 16 hosts without a vote reads %.0f beats a second, want at most %.0f", many.records, most)
		}
		return
	}
	for size := range strings.SplitSeq(*flagScale, ",") {
		hosts, err := strconv.Atoi(size)
		if err != nil {
			t.Fatal(err)
		}
		// The master plans in bursts with long pauses, which a shorter time would not average out.
		k := measure(t, hosts, time.Minute, hosts >= 5*hostsLost)
		t.Logf("| %d | %.2f | %.1f | %.0f | %.2f | %.2f | %.0f | %.1f %% | %s | %s | %s | %s | %s | %.1f |", hosts, k.cpu.Seconds(), float64(k.heap)/(1<<20),
			k.records, k.gossip/1024, k.api/1024, k.master/1024, 100*k.masterCPU, seconds(k.found), seconds(k.restarted), seconds(k.replaced), seconds(k.cold), seconds(k.coldRun), float64(k.snapshot)/(1<<20))
	}
}

func seconds(d time.Duration) string {
	if d == 0 {
		return "–" // not played
	}
	return fmt.Sprintf("%.1f", d.Seconds())
}
