package sim

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// openSettings starts an agent from the cache on its machine's disk, if there is one.
func (h *Host) openSettings(l *processRun, d *agent.Deps) {
	d.Secrets = config.NewSecrets(d.Log)
	d.CheckFile = h.checkConfig
	d.SaveSettings = func(c config.Cache) error {
		if delay := time.Duration(h.saveDelay.Load()); delay > 0 {
			<-time.After(delay)
		}
		if l.dead() {
			return errGone
		}
		if was := stampOf(h.Cache()); was.After(stampOf(&c)) {
			h.c.fail("%s goes back from settings %v to %v", h.ID, was, stampOf(&c))
		}
		err := h.room()
		if err == nil {
			h.SetCache(&c)
		}
		return err
	}
	d.SaveSettled = func(mark string) error {
		h.mu.Lock()
		defer h.mu.Unlock()
		if p := h.helper; p != nil && p.heartbeats != nil && !l.dead() {
			p.heartbeats.AgentSettled(mark)
		}
		return nil
	}
	if d.Settings = h.Cache(); d.Settings != nil {
		var err error
		d.Config, err = d.Config.WithSettings(d.Settings.Settings, d.Settings.Version)
		h.c.must(err)
	}
}

// DelaySettings makes each write of the host's settings take that long.
func (h *Host) DelaySettings(d time.Duration) { h.saveDelay.Store(int64(d)) }

// Cache returns the settings in the host's data directory, or nil.
func (h *Host) Cache() *config.Cache {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.disk.settings
}

// SetCache replaces the settings in the host's data directory.
func (h *Host) SetCache(c *config.Cache) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disk.settings = c
	if p := h.helper; p != nil {
		p.config.Set(h.c.configOf(c))
	}
}

// Adopt moves the cluster's settings into the ledger, and waits until every host runs them.
func (c *Cluster) Adopt() bool {
	return c.Until("the adoption of the settings", time.Minute, func() bool {
		return c.Operate(client.PathConfigAdopt, client.AdoptAct{}) == nil
	}) && c.UntilSettings(1)
}

// UntilSettings waits until every agent that is up runs a version of the settings.
func (c *Cluster) UntilSettings(version uint64) bool {
	return c.Until("every agent to run the same settings", time.Minute, func() bool {
		return !slices.ContainsFunc(c.Hosts(), func(h *Host) bool {
			a := h.Agent()
			return a != nil && a.Settings().Version() != version
		})
	})
}

// UntilSameSettings waits until every host that runs has the master's settings in its cache.
func (c *Cluster) UntilSameSettings() bool {
	return c.Until("every cache to have the master's settings", 10*time.Minute, func() bool {
		latest, ok := c.masterSettings()
		return ok && !slices.ContainsFunc(c.Members(), func(h *Host) bool {
			own := h.Cache()
			return h.Agent() != nil && (own == nil || !bytes.Equal(config.EncodeCache(*own), config.EncodeCache(latest)))
		})
	})
}

// EditSettings has an operator change settings and secrets, and roll back, through any host. It
// returns the number of changes that were confirmed.
func (c *Cluster) EditSettings(length time.Duration) (confirmed int) {
	r := rand.New(rand.NewPCG(c.s.Seed, math.MaxUint32))
	for end := c.Now() + length; c.Now() < end; {
		c.Sleep(time.Duration(r.Int64N(int64(10 * time.Second))))
		path, n := client.PathConfig, strconv.Itoa(10+r.IntN(20))
		var act any
		switch r.IntN(5) {
		case 0:
			path, act = client.PathConfigRollback, client.RollbackAct{Force: true, To: 1 + r.Uint64N(uint64(confirmed)+1)}
		case 1:
			act = client.SettingsAct{Set: map[string]string{"fencing.devices.bmc.password_file": "secret:bmc"}, Secrets: map[string]string{"bmc": "password-" + n}}
		case 2:
			act = client.SettingsAct{Set: map[string]string{config.HostKey(c.anyHypervisor(r).ID, "fencing.devices.bmc.username"): "user" + n}}
		default:
			act = client.SettingsAct{Set: map[string]string{"fencing.check_interval": n + "s"}}
		}
		var result client.SettingsResult
		at := c.anyHost(r)
		err := c.SendRequest(at, path, act, &result)
		c.trace.add(Event{At: c.Now(), What: User, Host: at.ID, Text: fmt.Sprintf("operator: %s: version %d, %v", path, result.Version, err)})
		if result.Committed {
			confirmed++
		}
	}
	return confirmed
}

func stampOf(c *config.Cache) ledger.Stamp {
	if c == nil {
		return ledger.Stamp{}
	}
	return ledger.Stamp{Generation: c.Generation, Version: c.Version}
}
