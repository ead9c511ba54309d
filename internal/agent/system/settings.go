package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
)

// OpenSettings loads this host's cached copy of the cluster's settings from dataDir into d. It also sets
// the functions with which the agent saves that cache and rereads its configuration file.
func OpenSettings(d *agent.Deps, dataDir string, opts ...config.Option) error {
	d.SaveSettled = func(mark string) error { return config.WriteSettled(dataDir, mark) }
	file, log := d.Config.File(), d.Log
	d.SaveSettings = func(c config.Cache) error {
		if err := config.WriteCache(dataDir, c); err != nil {
			return err
		}
		if _, err := os.Stat(file); err == nil {
			if err := config.SaveKnownPeers(file, c.Settings); err != nil {
				log.Warn("cannot save the members' addresses; without its data directory, this host needs peers in its file", "error", err)
			}
		}
		return nil
	}
	if file != "" {
		d.ReadFile = func() (*config.Config, error) {
			return config.Load(file, append(slices.Clip(opts), config.WithoutCache())...)
		}
		d.ReadLocal = func() (*config.Config, error) { return config.LoadLocal(file, opts...) }
	}
	cache, err := config.ReadCache(dataDir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case cache.Version != d.Config.Version():
		if d.Config, err = d.Config.WithSettings(cache.Settings, cache.Version); err != nil {
			return err
		}
	}
	d.Settings = &cache
	return nil
}

// cachedSecrets returns the secrets that this host can use before its agent has started, or without it.
func (r Real) cachedSecrets() *config.Secrets {
	secrets, err := r.Config.CachedSecrets(r.Log)
	if err != nil {
		r.Log.Error("a secret of the cluster cannot be read", "error", err)
	}
	return secrets
}

// LoadConfig loads the configuration. A host with no cached copy of the cluster's settings first fetches
// them from its peers. If that fails, the file alone is used, provided that it is complete.
func LoadConfig(ctx context.Context, path string, opts ...config.Option) (*config.Config, error) {
	cfg, missing := config.Load(path, opts...)
	if (missing == nil && cfg.Managed()) || (missing != nil && !errors.Is(missing, config.ErrNoSettings)) {
		return cfg, missing
	}
	local, err := config.LoadLocal(path, opts...)
	if err != nil {
		return cfg, missing
	}
	if local.Peers = local.AllPeers(); len(local.Peers) == 0 {
		return cfg, missing
	}
	switch err := fetchCache(ctx, local); {
	case err == nil:
		return config.Load(path, opts...)
	case missing == nil:
		return cfg, nil
	default:
		return nil, fmt.Errorf("%w\n%w", missing, err)
	}
}

// fetchCache writes the cache from the newest settings that the peers have.
func fetchCache(ctx context.Context, local *config.Config) error {
	files := pki.Files{CA: local.API.CAFile, Cert: local.API.CertFile, Key: local.API.KeyFile}
	creds, err := pki.LoadCredentials(local.Cluster, files, slog.New(slog.DiscardHandler))
	if err != nil {
		return fmt.Errorf("load certificates: %w", err)
	}
	cache, err := settings.FetchFromPeers(ctx, local, netx.Real{}, creds)
	if err != nil {
		return err
	}
	if _, err := local.WithSettings(cache.Settings, cache.Version); err != nil {
		return err
	}
	stamp := ledger.Stamp{Generation: cache.Generation, Version: cache.Version}
	if own, err := config.ReadCache(local.DataDir); err == nil && !stamp.After(ledger.Stamp{Generation: own.Generation, Version: own.Version}) {
		return nil
	}
	return config.WriteCache(local.DataDir, cache)
}

// DropHosts removes hosts from this host's cache. It refuses while the agent runs or has a ledger,
// because the host list then changes through the master.
func DropHosts(cfg *config.Config, self haven.HostID, names []string, out io.Writer) error {
	if !cfg.Managed() {
		return errors.New("this host is configured by its file: delete the hosts there")
	}
	var hosts []haven.HostID
	for _, name := range names {
		id, err := cfg.FindHost(strings.TrimSpace(name))
		if err != nil {
			return err
		}
		hosts = append(hosts, id)
	}
	unlock, err := lockDir(cfg.DataDir)
	if err != nil {
		return err
	}
	defer func() { _ = unlock() }() // The process ends.
	raft := filepath.Join(cfg.DataDir, raftName)
	if _, err := os.Stat(raft); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s exists, and this is only for a cluster that has lost all its voters: use 'haven host remove', or see docs/reference/disaster-recovery.md", raft)
	}
	cache, err := config.ReadCache(cfg.DataDir)
	if err != nil {
		return err
	}
	if cache, err = settings.DropHosts(cfg, cache, self, hosts); err != nil {
		return err
	}
	if err := config.WriteCache(cfg.DataDir, cache); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "Version %d of the settings lists %s. Do the same on each of these hosts, then start their agents.\n",
		cache.Version, plain.Join(cache.Settings.Hosts()))
	return err
}

// RefreshAddress returns newer settings from the other hosts if this host lacks its first address, which may
// have been changed while the agent was down. Otherwise it returns cfg.
func RefreshAddress(ctx context.Context, cfg *config.Config, host haven.HostID, opts ...config.Option) (*config.Config, error) {
	if !cfg.Managed() || !paths.AddressUnassigned(netx.Real{}, cfg.Hosts[host].Address) {
		return cfg, nil
	}
	local, err := config.LoadLocal(cfg.File(), opts...)
	if err != nil {
		return cfg, err
	}
	const maxAsked = 8
	others := members.Without(cfg.HostIDs(), host)
	for _, id := range others[:min(len(others), maxAsked)] {
		local.Peers = append(local.Peers, cfg.Hosts[id].Addresses()...)
	}
	local.API.Port, local.Peers = cfg.API.Port, slices.DeleteFunc(local.Peers, cfg.Hosts[host].HasAddress)
	if len(local.Peers) == 0 {
		return cfg, nil
	}
	// The timeout is short because an armed watchdog resets the host if the agent takes too long to start.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := fetchCache(ctx, local); err != nil {
		return cfg, err
	}
	next, err := config.Load(cfg.File(), opts...)
	return cmp.Or(next, cfg), err
}
