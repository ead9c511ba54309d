package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Limits of the settings and their history.
const (
	MaxSettingsBytes = 4 << 20 // of all keys, values and sealed secrets
	MaxRevisions     = 100
	maxHistoryBytes  = 2 << 20 // the newest revision is kept even if it is larger
)

// Kinds of revisions.
const (
	RevisionChange   = "change"
	RevisionRollback = "rollback"
	RevisionAdopt    = "adopt"
	RevisionInit     = "init"
	RevisionRecover  = "recover" // from a host's cache, after the ledger lost them
	RevisionReseal   = "reseal"  // the same secrets under another gossip key
)

// Settings are the cluster-wide configuration. The ledger treats keys and values as plain text, so
// that agents which know different keys have the same state. A Settings value is never modified: a
// change replaces it, so a reader may keep it after View returns.
type Settings struct {
	// Version counts the changes. Generation is the ledger's at the latest change or restore. See [Stamp].
	Version    uint64                  `json:"version"`
	Generation uint64                  `json:"generation,omitempty"`
	Values     map[string]string       `json:"values,omitempty"`
	Secrets    map[string]SealedSecret `json:"secrets,omitempty"`
	// History holds the latest revisions, oldest first.
	History []Revision `json:"history,omitempty"`
}

// SealedSecret is an encrypted secret, with the version in which its value was set.
type SealedSecret struct {
	Data    []byte `json:"data"`
	Version uint64 `json:"version"`
}

// Revision records how one version came from the one before. It holds no secret, not even a sealed
// one. The first version lists no changes.
type Revision struct {
	Version uint64          `json:"version"`
	From    uint64          `json:"from,omitempty"`
	Kind    string          `json:"kind"`
	By      string          `json:"by"`
	Reason  string          `json:"reason,omitempty"`
	At      time.Time       `json:"at"`
	Changes []SettingChange `json:"changes,omitempty"`
	Secrets []string        `json:"secrets,omitempty"` // the names of those set or removed
}

// SettingChange is the change of one key. An empty value means that the key is not set.
type SettingChange struct {
	Key string `json:"key"`
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
}

// Stamp orders settings. A version that was made after a restore is newer than every version made
// before it, even if the restore lost some and their numbers are used again.
type Stamp struct {
	Generation uint64 `json:"generation,omitempty"`
	Version    uint64 `json:"version"`
}

// After reports whether a is newer than b.
func (a Stamp) After(b Stamp) bool {
	return cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Version, b.Version)) > 0
}

// Stamp returns the stamp of the settings; zero for nil.
func (s *Settings) Stamp() Stamp {
	if s == nil {
		return Stamp{}
	}
	return Stamp{s.Generation, s.Version}
}

// Oldest returns the oldest version that ValuesAt can rebuild.
func (s *Settings) Oldest() uint64 {
	if len(s.History) == 0 {
		return s.Version
	}
	return cmp.Or(s.History[0].From, s.History[0].Version)
}

// ValuesAt rebuilds the values of a version from the history.
func (s *Settings) ValuesAt(version uint64) (map[string]string, bool) {
	values, at := maps.Clone(s.Values), s.Version
	for _, r := range slices.Backward(s.History) {
		if at == version || r.From == 0 {
			break
		}
		for _, c := range r.Changes {
			values = setValue(values, c.Key, c.Old)
		}
		at = r.From
	}
	return values, at == version
}

func setValue(values map[string]string, key, value string) map[string]string {
	if value == "" {
		delete(values, key)
		return values
	}
	if values == nil {
		values = map[string]string{}
	}
	values[key] = value
	return values
}

func (s *Settings) size() (n int) {
	for key, value := range s.Values {
		n += len(key) + len(value)
	}
	for name, secret := range s.Secrets {
		n += len(name) + len(secret.Data)
	}
	return n
}

func (r Revision) size() (n int) {
	for _, c := range r.Changes {
		n += len(c.Key) + len(c.Old) + len(c.New)
	}
	for _, name := range r.Secrets {
		n += len(name)
	}
	return n
}

// trimHistory drops the oldest revisions that exceed the limits.
func trimHistory(all []Revision) []Revision {
	all = keepLast(all, MaxRevisions)
	size := 0
	for i, r := range slices.Backward(all) {
		if size += r.size(); size > maxHistoryBytes && i < len(all)-1 {
			return slices.Clone(all[i+1:])
		}
	}
	return all
}

// mergeSettings keeps the current settings across a restore. The hosts run them, and the backup's
// secrets may be sealed under a key that no longer exists. They get the new generation, so that they
// also prevail on hosts that have followed a second master.
func (s *State) mergeSettings(p *State, generation uint64) {
	if p.Settings != nil {
		kept := *p.Settings
		kept.Generation = max(kept.Generation, generation)
		s.Settings = &kept
	}
}

func (c ChangeSettings) events(s *State) []Event {
	next, err := c.next(s)
	if err != nil || next == s.Settings {
		return nil
	}
	r := next.History[len(next.History)-1]
	text := fmt.Sprintf("%s saved version %d of the settings (%s)", c.By, r.Version, r.Kind)
	text = withReason(text, c.Reason)
	return singleEvent(Event{Kind: "settings-changed", At: c.At, Text: text})
}
