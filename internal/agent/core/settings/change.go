package settings

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// Request asks for a change of the settings. Its parts apply in the order Replace, Changes, Unset, Set.
type Request struct {
	// Base is the version that the request was made for; 0 for whichever is current.
	Base uint64
	// Replace starts from no settings at all.
	Replace bool
	Changes []client.SettingChange
	// Unset removes keys, each with all keys below it.
	Unset []string
	Set   map[string]string

	Secrets       map[string]config.Secret
	RemoveSecrets []string

	By, Reason string
	// Admin means that the caller has the admin role.
	Admin bool
	// Force skips the test of changed fence devices, and may remove a store that failovers need.
	// DryRun commits nothing, and skips that test unless Test is set.
	Force, DryRun, Test bool
	// Origin tells guards who asks; it is empty for the routes of this package.
	Origin string
	// ExtraCommands are commands for the same log entry; see [ledger.ChangeSettings].
	ExtraCommands []ledger.Command

	rollback uint64 // the version to return to
}

// Proposal is a valid change that is not committed yet.
type Proposal struct {
	Request
	Version  uint64
	Old, New *config.Config
	// Cache is the new version, with its secrets sealed.
	Cache   config.Cache
	Changes []client.SettingChange
	// Secrets serves the values that the secrets would have. ChangedSecrets lists those that are
	// set or removed, as secret:NAME.
	Secrets        *config.Secrets
	ChangedSecrets []string
	// Warnings are shown to the operator. Guards may add to them.
	Warnings []string

	base *document // nil for an adoption
	kind string
}

// Guard checks a proposal at the master, also in a dry run. Its error refuses the change.
type Guard func(ctx context.Context, p *Proposal) error

// Change validates a request and commits it as a new version, which is in force at the master when
// it returns. If ctx belongs to an operator's request, the audit entry is committed with it.
func (st *Store) Change(ctx context.Context, q Request) (client.SettingsResult, error) {
	release, err := acquire(ctx, st.changeLock)
	if err != nil {
		return client.SettingsResult{}, err
	}
	defer release()
	p, err := st.prepare(ctx, q)
	if err != nil {
		return client.SettingsResult{}, err
	}
	return st.commitProposal(ctx, p)
}

// Prepare validates a request as a dry run does, and returns what it would lead to.
func (st *Store) Prepare(ctx context.Context, q Request) (*Proposal, error) {
	release, err := acquire(ctx, st.changeLock)
	if err != nil {
		return nil, err
	}
	defer release()
	q.DryRun = true
	return st.prepare(ctx, q)
}

// baseForChange returns the ledger's settings to a master that is about to change them. The caller holds
// st.changing.
func (st *Store) baseForChange(ctx context.Context) (*document, error) {
	if st.d.Consensus.Leading() == nil {
		return nil, haven.ErrNotMaster
	}
	if err := st.commitNewer(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", err, haven.ErrUnavailable)
	}
	return st.committed(), nil
}

// commitProposal commits a proposal, unless it is a dry run or changes nothing.
func (st *Store) commitProposal(ctx context.Context, p *Proposal) (client.SettingsResult, error) {
	r := client.SettingsResult{Version: p.Version - 1, Changes: p.Changes, Secrets: p.secretNames(), Warnings: p.Warnings}
	if p.DryRun || p.empty() {
		return r, nil
	}
	var old config.Cache
	if p.base != nil {
		old = p.base.Cache
	}
	c := ledger.ChangeSettings{
		Base: p.base.identity().Stamp, Kind: p.kind, By: p.By, Reason: p.Reason, At: time.Now(), SettingsEdit: editTo(old, p.Cache),
	}
	if err := st.commit(ctx, c, p.ExtraCommands); err != nil {
		return client.SettingsResult{}, err
	}
	r.Version, r.Committed = p.Version, true
	return r, nil
}

// commit commits a version with other commands, and puts it in force here.
func (st *Store) commit(ctx context.Context, c ledger.ChangeSettings, with []ledger.Command) error {
	c, err := c.Pack()
	if err != nil {
		return api.BadRequest(err)
	}
	if err := st.d.Audit().Commit(ctx, append(slices.Clone(with), c)...); err != nil {
		return err
	}
	if d := st.committed(); d != nil {
		_ = st.applyVersion(ctx, d, true) // The change is committed even if this fails. State reports the failure, and Run tries again.
	}
	return nil
}

// empty reports whether there is nothing to commit.
func (p *Proposal) empty() bool {
	return len(p.Changes)+len(p.ChangedSecrets)+len(p.ExtraCommands) == 0
}

func (p *Proposal) secretNames() (names []string) {
	for _, ref := range p.ChangedSecrets {
		name, _ := config.SecretName(ref)
		names = append(names, name)
	}
	return names
}

// summary names the keys and secrets of a request for the audit log. The values are in the history.
func (q Request) summary() string {
	keys := slices.AppendSeq(slices.Clone(q.Unset), maps.Keys(q.Set))
	for _, c := range q.Changes {
		keys = append(keys, c.Key)
	}
	for _, name := range slices.AppendSeq(slices.Clone(q.RemoveSecrets), maps.Keys(q.Secrets)) {
		keys = append(keys, config.SecretPrefix+name)
	}
	slices.Sort(keys)
	switch {
	case q.rollback != 0:
		return fmt.Sprintf("to version %d", q.rollback)
	case q.Replace:
		return "all settings"
	}
	return plain.JoinAtMost(keys, maxNamed)
}
