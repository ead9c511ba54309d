package settings

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

// view returns the settings that this agent runs, for the cluster or for one host.
func (st *Store) view(host string, stale bool) (any, error) {
	cfg := st.d.Config.Current()
	v := client.Settings{Source: client.SourceFile, Stale: stale, Secrets: []client.StoredSecret{}, Hosts: []client.HostSettings{}}
	if d := st.running.Load(); d != nil {
		var err error
		if cfg, err = st.build(d); err != nil {
			return nil, err
		}
		v.Source, v.Version, v.Secrets = client.SourceLedger, d.Version, st.viewSecrets(d)
		if !stale {
			v.Hosts, v.Waiting = st.Hosts(), st.d.TransitionReason()
		}
	}
	v.Values = cfg.Settings()
	if host == "" {
		v.Effective = viewValues(cfg.Values(""), nil)
		return v, nil
	}
	var err error
	if v.Host, err = cfg.FindHost(host); err != nil {
		return nil, fmt.Errorf("%w: %w", err, haven.ErrNotFound)
	}
	v.Effective = viewValues(cfg.Values(v.Host), cfg.Inherited(v.Host))
	return v, nil
}

func viewValues(values []config.Value, inherited map[string]string) []client.Setting {
	all := make([]client.Setting, len(values))
	for i, v := range values {
		all[i] = client.Setting{Key: v.Key, Value: v.Value, Origin: string(v.Source)}
		if v.Source == config.SourceHost {
			all[i].Inherited = inherited[v.Key]
		}
	}
	return all
}

func (st *Store) viewSecrets(d *document) []client.StoredSecret {
	all, users, committed := []client.StoredSecret{}, d.Settings.SecretKeys(), st.committed()
	for _, name := range slices.Sorted(maps.Keys(d.Secrets)) {
		s := client.StoredSecret{Name: name, Used: len(users[name]) > 0}
		if committed != nil {
			s.Version = committed.source.Secrets[name].Version
		}
		all = append(all, s)
	}
	return all
}

func viewKeys() []client.SettingKey {
	var all []client.SettingKey
	keys := config.Keys()
	for _, k := range keys {
		perHost := slices.ContainsFunc(keys, func(o config.KeyInfo) bool { return o.Key == "hosts.*."+k.Key })
		all = append(all, client.SettingKey{
			Key: k.Key, Type: k.Type, About: k.About, Default: k.Default, Allowed: k.Allowed, Range: k.Range, Secret: k.Secret, PerHost: perHost, Admin: k.Admin,
		})
	}
	return all
}

func (st *Store) viewHistory() []client.SettingsRevision {
	all := []client.SettingsRevision{}
	d := st.committed()
	if d == nil {
		return all
	}
	for _, r := range slices.Backward(d.source.History) {
		v := client.SettingsRevision{
			ID: strconv.FormatUint(r.Version, 10), Version: r.Version, At: r.At, By: r.By, Reason: r.Reason, Kind: r.Kind,
			Changes: []client.SettingChange{}, Secrets: r.Secrets,
		}
		for _, c := range r.Changes {
			v.Changes = append(v.Changes, client.SettingChange(c))
		}
		all = append(all, v)
	}
	return all
}
