package system

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/config"
)

// OpenSettings gives an agent the cache in its data directory, and the means to read its
// configuration file again.
func OpenSettings(d *agent.Deps, dataDir string, opts ...config.Option) error {
	d.SaveSettings = func(c config.Cache) error { return config.WriteCache(dataDir, c) }
	if file := d.Config.File(); file != "" {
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
