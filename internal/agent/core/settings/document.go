package settings

import (
	"bytes"
	"maps"
	"slices"

	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// document is one version of the settings. It is never modified.
type document struct {
	config.Cache
	id     peer.SettingsID
	source *ledger.Settings // if it was read from the ledger
}

func newDocument(c config.Cache) *document {
	content := peer.Settings{Seed: c.Seed, Values: c.Settings, Secrets: c.Secrets}
	stamp := ledger.Stamp{Generation: c.Generation, Version: c.Version}
	return &document{Cache: c, id: peer.SettingsID{Stamp: stamp, Digest: evidence.Fingerprint(content)}}
}

// identity returns the ID of the document; zero for nil.
func (d *document) identity() peer.SettingsID {
	if d == nil {
		return peer.SettingsID{}
	}
	return d.id
}

// committed returns the settings in this agent's copy of the ledger, or nil.
func (st *Store) committed() *document {
	var now *ledger.Settings
	st.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { now = s.Settings })
	if now == nil {
		return nil
	}
	if d := st.inLedger.Load(); d != nil && d.source == now {
		return d
	}
	c := config.Cache{Version: now.Version, Generation: now.Generation, Settings: now.Values, Secrets: map[string][]byte{}}
	for name, s := range now.Secrets {
		c.Secrets[name] = s.Data
	}
	d := newDocument(c)
	d.source = now
	st.inLedger.Store(d)
	return d
}

// Latest returns the ledger's settings in the form of a cache. The caller must not modify them.
func (st *Store) Latest() (config.Cache, bool) {
	if d := st.committed(); d != nil {
		return d.Cache, true
	}
	return config.Cache{}, false
}

// editTo returns the changes of values and secrets that turn old into next. Either argument may be empty.
func editTo(old, next config.Cache) (e ledger.SettingsEdit) {
	for _, c := range old.Settings.Diff(next.Settings) {
		e.Values = append(e.Values, ledger.NewValue{Key: c.Key, Value: c.New})
	}
	for _, name := range allKeys(old.Secrets, next.Secrets) {
		if !bytes.Equal(old.Secrets[name], next.Secrets[name]) {
			e.Secrets = append(e.Secrets, ledger.NewSecret{Name: name, Data: next.Secrets[name]})
		}
	}
	return e
}

// allKeys returns the keys of both maps, sorted.
func allKeys[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// message encodes the document for another host. The result has only the differences from base, the version
// which that host already has. If base is nil, the result has the whole document.
func (d *document) message(base *document) peer.Settings {
	if base == nil {
		return peer.Settings{ID: d.id, Seed: d.Seed, Values: d.Settings, Secrets: d.Secrets}
	}
	m := peer.Settings{ID: d.id, Seed: d.Seed, Partial: true, Values: map[string]string{}, Secrets: map[string][]byte{}}
	e := editTo(base.Cache, d.Cache)
	for _, v := range e.Values {
		m.Values[v.Key] = v.Value
	}
	for _, s := range e.Secrets {
		m.Secrets[s.Name] = s.Data
	}
	return m
}

// documentFromMessage is the inverse of message. It returns nil if the result does not have the message's ID.
func documentFromMessage(m peer.Settings, base *document) *document {
	c := config.Cache{Version: m.ID.Version, Generation: m.ID.Generation, Seed: m.Seed, Settings: m.Values, Secrets: m.Secrets}
	if m.Partial && base != nil {
		c.Settings, c.Secrets = patched(base.Settings, m.Values), patched(base.Secrets, m.Secrets)
	}
	if d := newDocument(c); d.id == m.ID {
		return d
	}
	return nil
}

// patched returns a copy of base with new values. An empty one removes its key.
func patched[V string | []byte](base, news map[string]V) map[string]V {
	all := make(map[string]V, len(base))
	maps.Copy(all, base)
	maps.Copy(all, news)
	maps.DeleteFunc(all, func(_ string, v V) bool { return len(v) == 0 })
	return all
}
