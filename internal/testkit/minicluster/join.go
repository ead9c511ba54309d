package minicluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"

	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
)

// addSpare adds the spare machine, and the helpers' password, which the master passes on to a host that joins.
func (c *Cluster) addSpare() error {
	if err := c.addHost(c.opts.Hosts); err != nil {
		return err
	}
	c.hosts[c.opts.Hosts].spare.Store(true)
	return os.WriteFile(filepath.Join(c.opts.Dir, "helper.password"), []byte(rand.Text()+"\n"), 0o600)
}

// Spare returns the machine of Options.Spare, or nil once it has joined.
func (c *Cluster) Spare() *Host {
	if c.opts.Spare && c.hosts[c.opts.Hosts].spare.Load() {
		return c.hosts[c.opts.Hosts]
	}
	return nil
}

// Join redeems a join token for the spare machine, as "haven join" does, and boots it.
func (h *Host) Join(ctx context.Context, token enroll.Token) error {
	cluster, err := enroll.Dial(ctx, h.c.Net.Stack(h.Addr).DialContext, token)
	if err != nil {
		return err
	}
	defer cluster.Close()
	grant, err := cluster.Redeem(ctx, enroll.Applicant{Host: h.ID, Address: h.Addr, Key: h.pair.Key})
	if err != nil {
		return err
	}
	if err := h.install(grant); err != nil {
		return fmt.Errorf("set %s up: %w", h.ID, err)
	}
	h.spare.Store(false)
	return h.PowerOn()
}

// install gives the machine the certificate and the settings of a member.
func (h *Host) install(grant enroll.Grant) error {
	if err := h.creds.Replace(pki.Pair{Cert: grant.Certificate, Key: h.pair.Key}); err != nil {
		return err
	}
	dir := h.c.DataDir(h.ID)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(config.CachePath(dir), grant.Cache, 0o600); err != nil {
		return err
	}
	cache, err := config.ReadCache(dir)
	if err != nil {
		return err
	}
	cfg, err := h.c.config.WithSettings(cache.Settings, cache.Version)
	if err != nil {
		return err
	}
	h.ownConfig.Store(cfg)
	return nil
}
