package sim

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

// openSettings starts an agent from the cache on its machine's disk, if there is one.
func (h *Host) openSettings(l *life, d *agent.Deps) {
	d.Secrets = config.NewSecrets(d.Log)
	d.SaveSettings = func(c config.Cache) error {
		if l.dead() {
			return errGone
		}
		err := h.room()
		if err == nil {
			h.SetCache(&c)
		}
		return err
	}
	if d.Settings = h.Cache(); d.Settings != nil {
		var err error
		d.Config, err = d.Config.WithSettings(d.Settings.Settings, d.Settings.Version)
		h.c.must(err)
	}
}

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
