package sim_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

const capKey = "fencing.limit.count"

// setCap changes the cap on power-offs through one agent, and expects a version.
func setCap(c *sim.Cluster, at *sim.Host, count string, version uint64) (r client.SettingsResult) {
	if err := c.SendRequest(at, client.PathConfig, client.SettingsAct{Set: map[string]string{capKey: count}}, &r); err != nil || r.Version != version {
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
		wantRefusal(c, c.SendRequest(far, client.PathConfig, client.SettingsAct{Set: map[string]string{capKey: "7"}}, nil), http.StatusConflict, "haven config adopt")
		c.Adopt()
		if r := setCap(c, far, "7", 2); len(r.Pending) > 0 {
			c.Broken("hosts are behind: %+v", r.Pending)
		}
		wantCap(c, "7", 2)
		stale := client.SettingsAct{Base: 1, Set: map[string]string{capKey: "8"}}
		wantRefusal(c, c.SendRequest(far, client.PathConfig, stale, nil), http.StatusConflict, "at version 2")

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

func TestSettingsRefuseBadChanges(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 1, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		c.Adopt()
		const bmc = "fencing.devices.bmc."
		program := map[string]string{"fencing.levels": "[[bmc], [strip]]", "fencing.devices.strip": "{driver: command, command: {program: /bin/strip, exit_off: 11, arguments: ['{action}', '{host}']}}"}
		for _, bad := range []struct {
			act    client.SettingsAct
			status int
			text   string
		}{
			{client.SettingsAct{Set: map[string]string{"fencing.acton": "off"}}, http.StatusBadRequest, "action"},
			{client.SettingsAct{Set: map[string]string{capKey: "many"}}, http.StatusBadRequest, capKey},
			{client.SettingsAct{Set: map[string]string{"data_dir": "/tmp"}}, http.StatusBadRequest, "data_dir"},
			{client.SettingsAct{Set: map[string]string{"fencing.levels": "[[pdu]]"}}, http.StatusBadRequest, "pdu"},
			{client.SettingsAct{Set: map[string]string{bmc + "password_file": "secret:bmc"}}, http.StatusBadRequest, "not set: bmc"},
			{client.SettingsAct{Set: map[string]string{bmc + "password_file": "secret:bmc"}, Secrets: map[string]string{"bmc": strings.Repeat("x", 21)}}, http.StatusBadRequest, "20"},
			{client.SettingsAct{Secrets: map[string]string{"Two words": "x"}}, http.StatusBadRequest, "not a valid name"},
			{client.SettingsAct{RemoveSecrets: []string{"none"}}, http.StatusNotFound, "none"},
			{client.SettingsAct{Replace: true}, http.StatusBadRequest, "replace"},
			{client.SettingsAct{Changes: []client.SettingChange{{Key: capKey, Old: "5", New: "6"}}}, http.StatusConflict, capKey},
			{client.SettingsAct{Set: map[string]string{"api.port": "8000"}}, http.StatusConflict, "cannot change"},
			{client.SettingsAct{Set: program}, http.StatusConflict, "kvm-1, kvm-2, kvm-3: its haven.yaml does not allow /bin/strip"},
		} {
			wantRefusal(c, c.SendRequest(c.Follower(), client.PathConfig, bad.act, nil), bad.status, bad.text)
		}
		wantRefusal(c, c.SendRequest(c.Follower(), client.PathConfigRollback, client.RollbackAct{To: 9}, nil), http.StatusNotFound, "from 1 to 1")
		for _, q := range []settings.Request{{Set: program}, {Secrets: map[string]config.Secret{"bmc": config.NewSecret("x")}}} {
			q.By = "operator"
			_, err := c.Master().Agent().Settings().Change(context.Background(), q)
			wantRefusal(c, err, http.StatusForbidden, "admin role")
		}
		var r client.SettingsResult
		err := c.SendRequest(c.Follower(), client.PathConfig, client.SettingsAct{Set: map[string]string{capKey: "7"}, DryRun: true}, &r)
		if err != nil || r.Committed || !slices.Equal(r.Changes, []client.SettingChange{{Key: capKey, New: "7"}}) {
			c.Broken("a dry run gave %+v, %v", r, err)
		}
		setCap(c, c.Follower(), "7", 2) // None of the above made a version.
		setCap(c, c.Follower(), "7", 2)
		var audit []client.Audit
		if err := c.Ask(c.Follower(), client.PathAudit, &audit); err != nil || !strings.Contains(audit[0].With, capKey) || audit[0].Outcome != "done" || audit[1].Outcome != "refused" {
			c.Broken("the audit log is %+v, %v", audit, err)
		}
	}})
}

func TestAdoptNeedsEveryHostToAgree(t *testing.T) {
	var changed atomic.Bool
	run(t, sim.Scenario{Seed: 1, VMs: 1, Wrap: withConfig(&changed, func(c *config.Config) { c.Fencing.Limit.Count++ }), Script: func(c *sim.Cluster) {
		untilHealthy(c)
		h := c.Follower()
		h.KillAgent()
		wantRefusal(c, c.Operate(client.PathConfigAdopt, client.AdoptAct{}), http.StatusConflict, string(h.ID)+": no answer")
		changed.Store(true)
		restartAgent(c, h)
		wantRefusal(c, c.Operate(client.PathConfigAdopt, client.AdoptAct{}), http.StatusConflict, string(h.ID)+": its file differs in fencing")
		changed.Store(false)
		restartAgent(c, h)
		c.Adopt()
		untilHealthy(c)
	}})
}

// The voter that survives missed the latest change. The others lose their logs, but not their caches.
func TestSettingsSurviveQuorumRecovery(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		c.Adopt()
		var backup client.Backup
		if err := c.Ask(c.Master(), client.PathBackup, &backup); err != nil {
			c.Broken("backup: %v", err)
		}
		setCap(c, c.Master(), "7", 2)
		if err := c.Operate(client.PathRestore, client.Act{Reason: "test", File: backup.File}); err != nil {
			c.Broken("restore: %v", err)
		}
		untilHealthy(c)
		wantCap(c, "7", 2)

		// The survivor's ledger lacks the last change, so the history forks.
		survivor := c.Follower()
		others := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return h == survivor })
		c.Isolate(survivor, true)
		setCap(c, c.Master(), "9", 3)
		for _, h := range others {
			h.KillAgent()
		}
		c.RecoverQuorumBeside(survivor, others)
		c.Isolate(survivor, false)
		for _, h := range others {
			h.StartAgent()
		}
		wantCap(c, "9", 3)
		untilHealthy(c)
		setCap(c, c.Master(), "8", 4)
		wantCap(c, "8", 4)
	}})
}

func TestHostThatCannotSaveSettingsIsReported(t *testing.T) {
	var full atomic.Pointer[sim.Host]
	failSaves := func(h *sim.Host, d *agent.Deps) {
		save := d.SaveSettings
		d.SaveSettings = func(c config.Cache) error {
			if full.Load() == h {
				return syscall.ENOSPC
			}
			return save(c)
		}
	}
	run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: failSaves, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		c.Adopt()
		h := c.Follower()
		full.Store(h)
		if r := setCap(c, c.Master(), "7", 2); len(r.Pending) != 1 || r.Pending[0].Version != 2 || !strings.Contains(r.Pending[0].Problem, "no space left") {
			c.Broken("pending are %+v", r.Pending)
		}
		if r := untilBlocked(c, client.CauseConfigDiffers); !strings.Contains(r.Summary, "version 2 is not saved") {
			c.Broken("the summary is %q", r.Summary)
		}
		full.Store(nil)
		wantCap(c, "7", 2)
		untilHealthy(c)
	}})
}

// The simulator itself checks that no host's cache goes back to an older version.
func TestSettingsChangeDuringFaults(t *testing.T) {
	var changes atomic.Int64
	t.Cleanup(func() {
		if changes.Load() == 0 && *flagSeed < 0 {
			t.Error("no change was committed")
		}
	})
	for _, seed := range seeds(1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: seed, Hosts: 3 + 3*int(seed%2), VMs: 6, PlainHelpers: true, Script: func(c *sim.Cluster) {
				c.Adopt()
				c.After(0, func() { sim.Chaos{For: 2 * time.Minute, Every: 10 * time.Second}.Script(c) })
				changes.Add(int64(c.EditSettings(3 * time.Minute)))
				c.HealAll()
				c.UntilSameSettings()
			}})
		})
	}
}
