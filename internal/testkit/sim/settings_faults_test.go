package sim_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func TestHungDiskDoesNotHoldSettings(t *testing.T) {
	var hung atomic.Pointer[sim.Host]
	wait := func(h *sim.Host) {
		for hung.Load() == h {
			time.Sleep(time.Second)
		}
	}
	hang := func(h *sim.Host, d *agent.Deps) {
		save, local := d.SaveSettings, d.Config
		d.SaveSettings = func(c config.Cache) error { wait(h); return save(c) }
		d.ReadLocal = func() (*config.Config, error) { wait(h); return local, nil }
	}
	run(t, sim.Scenario{Seed: 1, VMs: 1, Wrap: hang, Script: func(c *sim.Cluster) {
		defer hung.Store(nil)
		untilHealthy(c)
		c.Adopt()
		h := c.Follower()
		hung.Store(h)
		setCap(c, c.Master(), "7", 2)
		setCap(c, c.Master(), "8", 3)
		c.UntilSettings(3)
		if r := untilBlocked(c, client.CauseConfigDiffers); !strings.Contains(r.Summary, "is not saved") {
			c.Broken("the summary is %q", r.Summary)
		}
		if problems := h.Agent().Reload(nil); len(problems) != 1 || !strings.Contains(problems[0].Error(), "does not answer") {
			c.Broken("the reload gave %v", problems)
		}
		hung.Store(nil)
		wantCap(c, "8", 3)
		untilHealthy(c)
	}})
}

func TestUnreadableSecretDoesNotRewriteTheCache(t *testing.T) {
	var saves atomic.Int32
	count := func(_ *sim.Host, d *agent.Deps) {
		save := d.SaveSettings
		d.SaveSettings = func(c config.Cache) error { saves.Add(1); return save(c) }
	}
	run(t, sim.Scenario{Seed: 1, VMs: 1, Wrap: count, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		c.Adopt()
		for _, h := range c.Hosts() {
			h.KillAgent()
			cache := *h.Cache()
			cache.Version, cache.Secrets = 2, map[string][]byte{"spare": []byte("damaged")}
			h.SetCache(&cache)
		}
		saves.Store(0)
		for _, h := range c.Hosts() {
			h.StartAgent()
		}
		c.Sleep(20 * time.Second)
		if problem := c.Follower().Agent().Settings().State().Problem; saves.Load() != 0 || !strings.Contains(problem, "damaged") {
			c.Broken("%d saves; the problem is %q", saves.Load(), problem)
		}
	}})
}

// After the loss of its cache, the host's old file lacks the master, as if that had joined later.
func TestAdoptedHostWithAnOldFileCatchesUp(t *testing.T) {
	var lost atomic.Bool
	var master haven.HostID
	run(t, sim.Scenario{Seed: 1, Hosts: 6, VMs: 1, Wrap: withConfig(&lost, func(c *config.Config) { delete(c.Hosts, master) }), Script: func(c *sim.Cluster) {
		untilHealthy(c)
		c.Adopt()
		h := oneWithoutVote(c)
		master = c.Master().ID
		h.KillAgent()
		h.LoseData()
		lost.Store(true)
		restartAgent(c, h)
		lost.Store(false)
		c.UntilSettings(1)
		untilHealthy(c)
	}})
}
