package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// prepare turns a request into a proposal that has passed all checks. The caller holds st.changing.
func (st *Store) prepare(ctx context.Context, q Request) (*Proposal, error) {
	base, err := st.baseForChange(ctx)
	switch {
	case err != nil:
		return nil, err
	case base == nil:
		return nil, api.Refused("this cluster is configured by each host's haven.yaml: edit the files, or move the settings into the ledger with 'haven config adopt'")
	case q.Base != 0 && q.Base != base.Version:
		return nil, conflict(base, q.Base)
	}
	p := &Proposal{Request: q, Version: base.Version + 1, base: base, kind: ledger.RevisionChange}
	if p.Old, err = st.build(base); err != nil {
		return nil, api.Refused("the master cannot use version %d of the settings: %s; upgrade it, or use 'haven raft transfer'", base.Version, err)
	}
	// The error for a conflicting change would reveal the current value of a masked key, so check the role first.
	if err := q.authorize(slices.DeleteFunc(slices.Clone(q.Changes), func(c client.SettingChange) bool { return !config.IsMasked(c.Key) })); err != nil {
		return nil, err
	}
	values := base.Settings
	if q.rollback != 0 {
		if values, err = p.rolledBack(); err != nil {
			return nil, err
		}
	}
	if values, err = q.edit(values); err != nil {
		return nil, err
	}
	if err := st.propose(p, base.Cache, values); err != nil {
		return nil, err
	}
	if p.empty() {
		return p, nil
	}
	if err := st.guard(ctx, p); err != nil {
		return nil, err
	}
	if err := st.askHosts(ctx, p); err != nil {
		return nil, err
	}
	if !q.Force && (!q.DryRun || q.Test) {
		if err := st.d.TestDevices(ctx, p); err != nil {
			return nil, api.Refused("%w", client.Forceable(problemsOnOneLine(err), "").Err(". Nothing was changed; if the device is down, --force skips this test"))
		}
	}
	// Check again: storage fencing may have cut off a host while the hosts and devices were being queried.
	if err := st.d.CheckCuts(p.New); err != nil {
		return nil, api.Refused("%w", withCauses(err))
	}
	return p, nil
}

func conflict(now *document, base uint64) error {
	by := ""
	if h := now.source.History; len(h) > 0 {
		by = ", made by " + h[len(h)-1].By
	}
	return api.Refused("the settings are at version %d%s, and this change was made for version %d: see 'haven config history', then try again",
		now.Version, by, base)
}

func invalid(err error) error { return api.BadRequest(withCauses(err)) }

// edit applies the request's keys and values.
func (q Request) edit(s config.Settings) (_ config.Settings, err error) {
	if q.Replace {
		if len(q.Set)+len(q.Changes) == 0 {
			return nil, api.BadRequest(errors.New("replace needs the new settings in set"))
		}
		s = config.Settings{}
	}
	switch s, err = s.Apply(configChanges(q.Changes)); {
	case errors.Is(err, config.ErrConflict):
		return nil, api.Refused("%w", withCauses(err))
	case err != nil:
		return nil, invalid(err)
	}
	if s, err = s.Unset(q.Unset...); err != nil {
		return nil, invalid(err)
	}
	for _, key := range slices.SortedFunc(maps.Keys(q.Set), compareKeys) {
		if s, err = s.Set(key, q.Set[key]); err != nil {
			return nil, invalid(err)
		}
	}
	return s, nil
}

// propose fills in the new values and secrets, and validates them as a whole.
func (st *Store) propose(p *Proposal, old config.Cache, values config.Settings) (err error) {
	p.Changes = []client.SettingChange{}
	for _, c := range old.Settings.Diff(values) {
		p.Changes = append(p.Changes, client.SettingChange(c))
	}
	if err := p.authorize(p.Changes); err != nil {
		return err
	}
	if err := checkUnmasked(p.Changes); err != nil {
		return err
	}
	if p.New, err = p.Old.WithSettings(values, p.Version); err != nil {
		return invalid(err)
	}
	for _, w := range p.New.Warnings {
		if !slices.ContainsFunc(p.Old.Warnings, func(o config.Problem) bool { return o.Key == w.Key && o.Message == w.Message }) {
			p.Warnings = append(p.Warnings, problemText(w))
		}
	}
	p.Cache = config.Cache{Version: p.Version, Generation: max(old.Generation, st.d.Ledger.Generation()), Settings: values}
	return st.proposeSecrets(p, old.Secrets)
}

// authorize refuses an operator what only an admin may change.
func (q Request) authorize(changes []client.SettingChange) error {
	if q.Admin {
		return nil
	}
	var guarded []string
	for _, c := range changes {
		if config.NeedsAdmin(c.Key) {
			guarded = append(guarded, c.Key)
		}
	}
	if len(q.Secrets)+len(q.RemoveSecrets) > 0 {
		guarded = append(guarded, "a secret")
	}
	if len(guarded) == 0 {
		return nil
	}
	return &client.Error{
		Title: "not allowed", Status: http.StatusForbidden, Detail: fmt.Sprintf("changing %s needs the admin role", plain.JoinAtMost(guarded, maxNamed)),
	}
}

func (st *Store) guard(ctx context.Context, p *Proposal) error {
	if err := errors.Join(config.CheckChange(p.Old, p.New), st.d.CheckCuts(p.New)); err != nil {
		return api.Refused("%w", withCauses(err))
	}
	if err := checkKeyLevels(p.Changes, st.d.Ledger.Level()); err != nil {
		return err
	}
	// A removed store stays in use until its transition ends.
	if err := config.CheckStores(st.d.Config.Current(), p.New); err != nil {
		return api.Refused("%w", withCauses(err))
	}
	if err := p.Old.Settings().CheckStoresKept(p.New.Settings()); err != nil && !p.Force {
		return api.Refused("%w", client.Forceable(err.Error(), "").Err(", or use --force"))
	}
	if keys := config.NeedsRestart(p.Old, p.New); len(keys) > 0 {
		p.Warnings = append(p.Warnings, "each host applies these only when its agent restarts: "+plain.JoinAtMost(keys, maxNamed))
	}
	p.Warnings = append(p.Warnings, storeWarnings(p.Old.Heartbeat, p.New.Heartbeat)...)
	for _, g := range st.guards {
		if err := g(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// checkKeyLevels refuses a key that some agents may not know yet. They would reject the whole version of the
// settings, whatever the key's value.
func checkKeyLevels(changes []client.SettingChange, level int) error {
	for _, c := range changes {
		if needed := keyLevel(c.Key); c.New != "" && level < needed {
			return api.Refused("%s needs ledger level %d, because older agents reject that key, and the cluster is at level %d; finish the upgrade first, as 'haven status' describes",
				c.Key, needed, level)
		}
	}
	return nil
}

// keyLevel returns the ledger level from which every agent knows a key, or 0 if all agents do.
func keyLevel(key string) int {
	switch key {
	case config.PulledPlugKey:
		return ledger.PulledPlugLevel
	case config.HardwareKey:
		return ledger.HardwareLevel
	}
	return 0
}

// storeWarnings says what remains to be done after stores were added or removed.
func storeWarnings(old, next config.Heartbeat) (all []string) {
	for _, s := range next.Stores {
		if !slices.Contains(old.Stores, s) {
			all = append(all, "store "+s.Name+" counts once every hypervisor can write to it; until then 'haven config show' warns")
		}
	}
	for _, s := range old.Stores {
		if slices.ContainsFunc(next.Stores, func(kept config.Store) bool { return kept.Name == s.Name }) {
			continue
		}
		all = append(all, "hosts may still rely on store "+s.Name+"; keep it mounted until 'haven config show' no longer warns")
		if slices.Contains(next.DurableStores, s.Name) {
			all = append(all, "remove "+s.Name+" from heartbeat.durable_stores too, or a new store of that name counts as checked")
		}
	}
	return all
}

func configChanges(changes []client.SettingChange) (all []config.Change) {
	for _, c := range changes {
		all = append(all, config.Change(c))
	}
	return all
}

// compareKeys orders keys part by part, and shorter parts first, so that entry 2 of a list is set
// before entry 10.
func compareKeys(a, b string) int {
	return slices.CompareFunc(strings.Split(a, "."), strings.Split(b, "."), func(x, y string) int {
		return cmp.Or(cmp.Compare(len(x), len(y)), strings.Compare(x, y))
	})
}
