package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/memberlist"
)

// KeyInfo names one installed key.
type KeyInfo struct {
	ID string `json:"id"`
	// Primary marks the key that encrypts. All keys decrypt.
	Primary bool `json:"primary"`
}

// Keys lists the installed keys, the primary one first.
func (c *Cluster) Keys() []KeyInfo {
	c.keyMu.Lock()
	defer c.keyMu.Unlock()
	var out []KeyInfo
	for i, k := range c.keys.GetKeys() {
		out = append(out, KeyInfo{ID: Key(k).ID(), Primary: i == 0})
	}
	return out
}

// Ring returns copies of the installed keys, the primary one first, so that the caller
// can save them for the next start.
func (c *Cluster) Ring() []Key {
	c.keyMu.Lock()
	defer c.keyMu.Unlock()
	var out []Key
	for _, k := range c.keys.GetKeys() {
		out = append(out, bytes.Clone(k))
	}
	return out
}

// ErrKeyTooNew is returned when the new primary key is not installed yet.
var ErrKeyTooNew = errors.New("the primary gossip key was not installed here before: other agents may not have it yet")

// SetKeys replaces the installed keys, makes the first one primary, and reports whether
// anything changed. The primary key must already be installed, so that no agent encrypts
// with a key that the others have not received yet. Invalid input changes nothing, but an
// error from memberlist may leave a partial change.
func (c *Cluster) SetKeys(keys []Key) (changed bool, err error) {
	if keys, err = checkKeys(keys); err != nil {
		return false, err
	}
	c.keyMu.Lock()
	defer c.keyMu.Unlock()
	old := append([][]byte(nil), c.keys.GetKeys()...)
	has := func(all [][]byte, k []byte) bool {
		return slices.ContainsFunc(all, func(o []byte) bool { return bytes.Equal(o, k) })
	}
	if !has(old, keys[0]) {
		return false, ErrKeyTooNew
	}
	for _, k := range keys {
		if !has(old, k) {
			changed = true
			if err := c.keys.AddKey(k); err != nil {
				return changed, fmt.Errorf("install gossip key: %w", err)
			}
		}
	}
	if !bytes.Equal(old[0], keys[0]) {
		changed = true
		if err := c.keys.UseKey(keys[0]); err != nil {
			return changed, fmt.Errorf("use gossip key: %w", err)
		}
	}
	for _, k := range old {
		if slices.ContainsFunc(keys, func(n Key) bool { return bytes.Equal(n, k) }) {
			continue
		}
		changed = true
		if err := removeKey(c.keys, append([][]byte(nil), c.keys.GetKeys()...), k); err != nil {
			return changed, err
		}
	}
	return changed, nil
}

// removeKey removes k from the ring. memberlist's RemoveKey shifts the later keys in an
// array that its readers use without a lock. Removing the last key shifts nothing, so
// this removes keys from the end and adds the others back. For a few microseconds, a
// message under one of those keys may be dropped, which gossip tolerates.
func removeKey(ring *memberlist.Keyring, keys [][]byte, k []byte) error {
	var tail [][]byte
	for i := len(keys) - 1; i > 0; i-- {
		if err := ring.RemoveKey(keys[i]); err != nil {
			return fmt.Errorf("remove gossip key: %w", err)
		}
		if bytes.Equal(keys[i], k) {
			break
		}
		tail = append([][]byte{keys[i]}, tail...)
	}
	for _, t := range tail {
		if err := ring.AddKey(t); err != nil {
			return fmt.Errorf("restore gossip key: %w", err)
		}
	}
	return nil
}
