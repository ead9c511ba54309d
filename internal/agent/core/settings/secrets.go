package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki/seal"
	"github.com/haven-ha/haven/internal/plain"
)

// resealWait bounds the wait for all hosts to save resealed secrets.
const resealWait = 5 * time.Second

// proposeSecrets encrypts the request's secrets, and checks that every secret in use exists and is valid for
// its setting. Setting a secret to its current value counts as a change. Otherwise a caller could use dry
// runs to test guesses of the value.
func (st *Store) proposeSecrets(p *Proposal, old map[string][]byte) (err error) {
	keys, used := st.keys(), p.Cache.Settings.SecretNames()
	sealed := patched(old, nil)
	for _, name := range p.RemoveSecrets {
		switch {
		case old[name] == nil:
			return fmt.Errorf("secret %q: %w", name, haven.ErrNotFound)
		case slices.Contains(used, name):
			return api.Refused("secret %s is in use: first unset the keys that name it", name)
		}
		delete(sealed, name)
		p.ChangedSecrets = append(p.ChangedSecrets, config.SecretPrefix+name)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Request.Secrets)) {
		if _, ok := config.SecretName(config.SecretPrefix + name); !ok {
			return api.BadRequest(fmt.Errorf("%q is not a valid name for a secret: use up to 200 lower-case letters, digits and ._-", name))
		}
		if err := p.New.CheckSecret(name, p.Request.Secrets[name]); err != nil {
			return invalid(err)
		}
		if sealed[name], err = config.SealSecret(keys, name, p.Request.Secrets[name]); err != nil {
			return invalid(err)
		}
		if !slices.Contains(used, name) {
			p.Warnings = append(p.Warnings, fmt.Sprintf("no setting uses secret:%s", name))
		}
		p.ChangedSecrets = append(p.ChangedSecrets, config.SecretPrefix+name)
	}
	if missing := slices.DeleteFunc(used, func(name string) bool { return sealed[name] != nil }); len(missing) > 0 {
		return api.BadRequest(fmt.Errorf("these secrets are named, but not set: %s; set them in the same change", plain.JoinAtMost(missing, maxNamed)))
	}
	values, unreadable := config.OpenSecrets(keys, sealed)
	if unreadable != nil {
		p.Warnings = append(p.Warnings, unreadable.Error())
	}
	p.Cache.Secrets, p.Secrets = sealed, config.NewSecrets(st.d.Log)
	p.Secrets.Replace(values)
	return p.checkNewUses(values)
}

// checkNewUses checks the stored secrets that a key names for the first time.
func (p *Proposal) checkNewUses(values map[string]config.Secret) error {
	for _, c := range p.Changes {
		name, ok := config.SecretName(c.New)
		if value, known := values[name]; ok && known && config.HoldsSecret(c.Key) {
			if err := p.New.CheckSecret(name, value); err != nil {
				return invalid(err)
			}
		}
	}
	return nil
}

// SealedUnder reports whether a gossip key is still needed to decrypt a secret. It checks the settings in
// force, this host's cache and, on the master, the ledger.
func (st *Store) SealedUnder(keyID string) bool {
	keys, docs := st.keys(), []*document{st.running.Load(), st.saved.Load()}
	if st.d.Consensus.IsMaster() {
		docs = append(docs, st.committed())
	}
	for _, d := range slices.DeleteFunc(docs, func(d *document) bool { return d == nil }) {
		for name, sealed := range d.Secrets {
			if seal.KeyIDOf(sealed) != keyID {
				continue
			}
			if _, err := config.OpenSecret(keys, name, sealed); err == nil {
				return true
			}
		}
	}
	return false
}

// Reseal encrypts, with the primary key, the secrets that use a gossip key about to be removed. It
// fails unless every reporting host has saved the result, since a cold start reads the cache.
func (st *Store) Reseal(ctx context.Context, keyID string) error {
	release, err := acquire(ctx, st.changeLock)
	if err != nil {
		return err
	}
	defer release()
	base, err := st.baseForChange(ctx)
	if err != nil || base == nil || len(base.Secrets) == 0 {
		return err
	}
	c := ledger.ChangeSettings{Base: base.id.Stamp, Kind: ledger.RevisionReseal, By: string(st.d.Host), At: time.Now()}
	if c.Secrets, err = resealed(st.keys(), base.Secrets, keyID); err != nil {
		return err
	}
	if len(c.Secrets) > 0 {
		// Commit with a fresh context. ctx may carry the operator's audit entry for the removal of the key, which
		// must not be recorded yet because the removal may still fail.
		own, cancel := context.WithTimeout(context.Background(), resealWait)
		defer cancel()
		if err := st.commit(own, c, nil); err != nil { //nolint:contextcheck // see above
			return err
		}
	}
	pending := slices.DeleteFunc(st.await(ctx, resealWait), func(h client.HostSettings) bool { return h.Silent })
	if len(pending) == 0 {
		return nil
	}
	var hosts []haven.HostID
	for _, h := range pending {
		hosts = append(hosts, h.Host)
	}
	return api.Refused("%s may still need key %s for the secrets in its cache: 'haven status --verbose' shows why it has not saved the latest settings", plain.JoinAtMost(hosts, maxNamed), keyID)
}

func resealed(keys [][]byte, sealed map[string][]byte, keyID string) (all []ledger.NewSecret, _ error) {
	for _, name := range slices.Sorted(maps.Keys(sealed)) {
		if seal.KeyIDOf(sealed[name]) != keyID {
			continue
		}
		value, err := config.OpenSecret(keys, name, sealed[name])
		if errors.Is(err, seal.ErrUnknownKey) {
			return nil, api.Refused("%s", err)
		} else if err != nil {
			continue // Keeping the old key would not make it readable.
		}
		data, err := config.SealSecret(keys, name, value)
		if err != nil {
			return nil, err
		}
		all = append(all, ledger.NewSecret{Name: name, Data: data})
	}
	return all, nil
}
