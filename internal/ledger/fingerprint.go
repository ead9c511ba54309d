package ledger

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
)

// Agents compare their copies of the ledger at marks, which are fixed log indexes. A mark is cheaper
// than a snapshot, and no more frequent.
const (
	fingerprintInterval = 4096 // log entries
	maxFingerprints     = 4
)

// IndexedFingerprint is the fingerprint of the ledger just before a log index. It must be the same on all agents.
type IndexedFingerprint struct {
	Index uint64 `json:"index"`
	Sum   string `json:"sum"`
}

// Fingerprint returns the SHA-256 of the whole state, in hex. A new field must be omitted from the
// JSON until the ledger reaches its level, or different versions of Haven would disagree.
func (s *State) Fingerprint() (string, error) {
	h := sha256.New()
	if err := json.NewEncoder(h).Encode(s); err != nil {
		return "", fmt.Errorf("take fingerprint of the ledger: %w", err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// Fingerprint returns the current log position and the fingerprint of the state there.
func (st *Store) Fingerprint() (Position, string, error) {
	st.mu.RLock()
	defer st.mu.RUnlock()
	sum, err := st.state.Fingerprint()
	return st.at, sum, err
}

// recordFingerprint records a fingerprint if next is the first log index to reach a new multiple of fingerprintInterval.
func (st *Store) recordFingerprint(next uint64) {
	at := next / fingerprintInterval * fingerprintInterval
	if at <= st.at.Index {
		return
	}
	// Encoding cannot fail, because all of the state was decoded from JSON.
	if sum, err := st.state.Fingerprint(); err == nil {
		st.fingerprints = append(st.fingerprints, IndexedFingerprint{at, sum})
		st.fingerprints = slices.Clone(st.fingerprints[max(0, len(st.fingerprints)-maxFingerprints):])
	}
}

// RecentFingerprints returns the latest fingerprints, oldest first. An agent that keeps no copy of the log has none.
func (st *Store) RecentFingerprints() []IndexedFingerprint {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.fingerprints
}
