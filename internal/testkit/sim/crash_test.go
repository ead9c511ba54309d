package sim_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func withKdump(keys string) func(string) string {
	return fencingOf("action: reboot\n  kdump: {enabled: true, wait: 40s, max: 3m" + keys + "}")
}

func provedBy(c *sim.Cluster, h *sim.Host, kind haven.ProofKind) {
	if why := proofDetail(c, h); !strings.HasPrefix(why, string(kind)+": ") {
		c.Broken("proved by %q, want %s", why, kind)
	}
}

// dumps crashes a host, and checks that it completes its dump and how its VM is recovered.
func dumps(c *sim.Cluster, h *sim.Host, k sim.Crash, kind haven.ProofKind, limit time.Duration) {
	var done atomic.Bool
	k.Starts, k.Writes, k.Done = 20*time.Second, 90*time.Second, func() { done.Store(true) }
	h.Crash(k)
	c.Recovered(limit, h.N())
	provedBy(c, h, kind)
	c.Until("the end of the dump", 2*time.Minute, done.Load)
	commands(c, 0)
}

func TestKdump(t *testing.T) {
	const s, stock, trust = time.Second, sim.StockDumpMessage, ", trust_network: true"
	for name, tt := range map[string]struct {
		keys   string
		script func(c *sim.Cluster, h *sim.Host)
	}{
		"a token is a proof": {"", func(c *sim.Cluster, h *sim.Host) {
			dumps(c, h, sim.Crash{Message: h.DumpToken()}, haven.ProofKdump, 24*s)
		}},
		"the master crashes": {"", func(c *sim.Cluster, _ *sim.Host) {
			h := c.Master()
			dumps(c, h, sim.Crash{Message: h.DumpToken(), Firewall: true}, haven.ProofKdump, 35*s)
		}},
		"a stock message on a trusted network is a proof": {trust, func(c *sim.Cluster, h *sim.Host) {
			dumps(c, h, sim.Crash{Message: stock}, haven.ProofKdump, 24*s)
		}},
		"a stock message only postpones": {"", func(c *sim.Cluster, h *sim.Host) {
			dumps(c, h, sim.Crash{Message: stock, Firewall: true}, haven.ProofReboot, 3*time.Minute)
		}},
		"the token of another boot only postpones": {trust, func(c *sim.Cluster, h *sim.Host) {
			old := h.DumpToken()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			h.PowerOn()
			c.Sleep(40 * s)
			h.Crash(sim.Crash{Message: old, Starts: 20 * s, Writes: 60 * s})
			held(c, h, haven.HoldDump, 30*s)
		}},
		"the master changes during a dump": {"", func(c *sim.Cluster, h *sim.Host) {
			c.After(35*s, func() {
				m := c.Master()
				m.KillAgent()
				c.After(5*s, m.StartAgent)
			})
			dumps(c, h, sim.Crash{Message: stock, Firewall: true}, haven.ProofReboot, 3*time.Minute)
		}},
		"a dump that does not end": {"", func(c *sim.Cluster, h *sim.Host) {
			h.Crash(sim.Crash{Message: stock, Firewall: true, Starts: 20 * s, Writes: 10 * time.Minute})
			held(c, h, haven.HoldDump, 30*s)
			c.Calm(150 * s)
			c.Recovered(30*s, h.N())
			provedBy(c, h, haven.ProofPowerOff)
		}},
		"a hang without a dump": {trust, func(c *sim.Cluster, h *sim.Host) {
			h.SendDumpMessage(stock) // as an operator's test would
			c.Sleep(s)
			h.Freeze(true)
			held(c, h, haven.HoldDumpWait, 15*s)
			c.Calm(25 * s)
			c.Recovered(20*s, h.N())
			provedBy(c, h, haven.ProofPowerOff)
		}},
		"a host that is off does not wait": {"", func(c *sim.Cluster, h *sim.Host) {
			h.PowerOff(false)
			c.Recovered(10*s, h.N())
		}},
		"messages from a host whose helper runs": {trust, func(c *sim.Cluster, h *sim.Host) {
			h.KillAgent()
			for range 12 {
				h.SendDumpMessage(stock)
				h.SendDumpMessage(h.DumpToken())
				c.Calm(5 * s)
			}
			h.StartAgent()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 7800, Hosts: 5, VMs: 5, Config: withKdump(tt.keys), Script: func(c *sim.Cluster) { tt.script(c, c.Follower()) }})
		})
	}
}

// TestKdumpSeeds adds crashes, stray stock messages and replayed tokens to random faults.
func TestKdumpSeeds(t *testing.T) {
	for _, seed := range seedsAnd(2, 20818012) { // A host freezes while it boots, and the locks of its old boot are released.
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := chaos(seed, nil)
			s.Watchdogs, s.FastWatchdogs = seed%4 == 0, true
			drawn, script := s.Config, s.Script
			s.Config = func(yaml string) string {
				return fencingOf("action: off\n  kdump: {enabled: true, wait: 30s, max: 90s}")(drawn(yaml))
			}
			s.Script = func(c *sim.Cluster) {
				drawCrashes(c, rand.New(rand.NewPCG(seed, 35)))
				script(c)
			}
			run(t, s)
		})
	}
}

func drawCrashes(c *sim.Cluster, r *rand.Rand) {
	seconds := func(n int) time.Duration { return time.Duration(1+r.IntN(n)) * time.Second }
	for range 3 {
		h := c.Hosts()[r.IntN(len(c.Hosts()))]
		k := sim.Crash{Message: sim.StockDumpMessage, Starts: seconds(40), Writes: seconds(40), Firewall: r.IntN(2) == 0}
		token, replay := r.IntN(3) > 0, seconds(60)
		c.After(seconds(200), func() { h.SendDumpMessage(sim.StockDumpMessage) })
		c.After(seconds(150), func() {
			if token {
				k.Message = h.DumpToken()
			}
			h.Crash(k)
			c.After(k.Starts+k.Writes+replay, func() { h.SendDumpMessage(k.Message) })
		})
	}
}
