package sim_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

const capKey = "fencing.limit.count"

// setCap changes the cap on power-offs through one agent, and expects a version.
func setCap(c *sim.Cluster, at *sim.Host, count string, version uint64) (r client.SettingsResult) {
	if err := c.Tell(at, client.PathConfig, client.SettingsAct{Set: map[string]string{capKey: count}}, &r); err != nil || r.Version != version {
		c.Broken("setting the cap to %s gave %+v, %v; want version %d", count, r, err, version)
	}
	return r
}

// wantCap expects a value in the ledger and in every host's cache.
func wantCap(c *sim.Cluster, count string, version uint64) {
	c.Until("the cap "+count+" everywhere", time.Minute, func() (ok bool) {
		c.Ledger(func(s *ledger.State) {
			ok = s.Settings.Stamp().Version == version && s.Settings.Values[capKey] == count
		})
		return ok && !slices.ContainsFunc(c.Hosts(), func(h *sim.Host) bool {
			return h.Cache() == nil || h.Cache().Version != version || h.Cache().Settings[capKey] != count
		})
	})
	c.UntilSettings(version)
}

func wantRefusal(c *sim.Cluster, err error, status int, text string) {
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != status || !strings.Contains(e.Detail, text) {
		c.Broken("got %v, want status %d with %q", err, status, text)
	}
}

func oneWithoutVote(c *sim.Cluster) *sim.Host {
	c.Until("five voters", time.Minute, func() bool { return len(c.Voters()) == 5 })
	voters := c.Voters()
	return c.Hosts()[slices.IndexFunc(c.Hosts(), func(h *sim.Host) bool { return !slices.Contains(voters, h.ID) })]
}

func TestSettingsReachEveryHost(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 6, VMs: 3, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		far := oneWithoutVote(c)
		wantRefusal(c, c.Tell(far, client.PathConfig, client.SettingsAct{Set: map[string]string{capKey: "7"}}, nil), http.StatusConflict, "haven config adopt")
		c.Adopt()
		if r := setCap(c, far, "7", 2); len(r.Pending) > 0 {
			c.Broken("hosts are behind: %+v", r.Pending)
		}
		wantCap(c, "7", 2)
		stale := client.SettingsAct{Base: 1, Set: map[string]string{capKey: "8"}}
		wantRefusal(c, c.Tell(far, client.PathConfig, stale, nil), http.StatusConflict, "at version 2")

		far.KillAgent()
		c.Sleep(3 * time.Second)
		if r := setCap(c, c.Master(), "9", 3); len(r.Pending) != 1 || r.Pending[0].Host != far.ID || !r.Pending[0].Silent {
			c.Broken("pending are %+v, want %s", r.Pending, far.ID)
		}
		far.LoseData()
		far.StartAgent()
		wantCap(c, "9", 3)

		if err := c.Operate(client.PathConfigRollback, client.RollbackAct{To: 2}); err != nil {
			c.Broken("rollback: %v", err)
		}
		wantCap(c, "7", 4)
		restartAgents(c)
		if v := far.Agent().Settings().Version(); v != 4 {
			c.Broken("after a cold start %s runs version %d", far.ID, v)
		}
		untilHealthy(c)
	}})
}
