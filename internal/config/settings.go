package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

// Settings are the keys that all hosts of a cluster share, with their values: the cluster-wide
// keys, the host list and the hosts' overrides. Defaults are not in it.
//
// A key is the dotted path of haven.yaml, with entries of lists numbered from 0 and with names
// that contain a dot in double quotes. A value is a scalar in its normal spelling, or a list in
// YAML's flow style. No exported method modifies its receiver.
type Settings map[string]string

const (
	emptyText    = `""` // the value of a key that is set to the empty text
	emptySection = "{}" // the value of a device, host or options section without keys
)

// Change is the change of one key. An empty Old or New means that the key is not set.
type Change struct {
	Key string `json:"key"`
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
}

// ErrConflict is returned when a change was made for other settings than those it is applied to.
var ErrConflict = errors.New("the settings have changed")

// HostKey returns the key rest of a host's section, or that section if rest is empty.
func HostKey(id haven.HostID, rest string) string {
	if rest == "" {
		return subKey("hosts", string(id))
	}
	return subKey("hosts", string(id)) + "." + rest
}

// SplitHostKey is the reverse of HostKey, for a canonical key.
func SplitHostKey(key string) (id haven.HostID, rest string, ok bool) {
	if !strings.HasPrefix(key, "hosts.") {
		return "", "", false
	}
	id = haven.HostID(splitKey(key)[1])
	return id, strings.TrimPrefix(strings.TrimPrefix(key, HostKey(id, "")), "."), true
}

// Hosts returns the host list, sorted.
func (s Settings) Hosts() []haven.HostID {
	all := map[haven.HostID]bool{}
	for key := range s {
		if id, _, ok := SplitHostKey(key); ok {
			all[id] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// Key returns the canonical spelling of a key or section, which need not be set and may be local.
// The error is an *Error.
func (s Settings) Key(key string) (string, error) {
	d, root := settingsDecoder(newSource("", nil))
	r, _ := s.resolve(d, root, key)
	return r.key, d.err()
}

// Set returns the settings with one key set. Key and value may be spelled in any way that the file
// accepts. The value of a section, in YAML's flow style, is merged into it; that of a list replaces
// it. Only the value itself is checked: Config.WithSettings checks the whole. The error is an *Error.
func (s Settings) Set(key, value string) (Settings, error) {
	d, root := settingsDecoder(newSource("", nil))
	r, ok := s.resolve(d, root, key)
	if !ok || d.refuseLocal(r.key) {
		return nil, d.err()
	}
	added := Settings{}
	f := flattener{decoder: d, out: added, rejectLocalKeys: true}
	if r.entryKey != "" {
		name, _ := root.find(r.entryKey)
		f.flatten(name, r.entryKey, syntheticNode(r.entryName))
	}
	if n, ok := d.valueNode(r.node, r.key, value, settingsLine); ok {
		f.flatten(r.node, r.key, n)
	}
	if err := d.err(); err != nil {
		return nil, err
	}
	next := s.clone()
	if r.node.shape == shapeList || r.node.shape == shapeTexts {
		maps.DeleteFunc(next, func(k, _ string) bool { return Within(k, r.key) })
	}
	maps.Copy(next, added)
	next.dropFilledSections()
	return next, nil
}

// dropFilledSections modifies s: it removes the emptySection value of each section that now has keys.
func (s Settings) dropFilledSections() {
	for key, value := range s {
		if value != emptySection {
			continue
		}
		for other := range s {
			if other != key && Within(other, key) {
				delete(s, key)
			}
		}
	}
}

// Unset returns the settings without some keys, or whole sections. The entries of a list after a
// removed one move up. It is no error if nothing was set there. The error is an *Error.
func (s Settings) Unset(keys ...string) (Settings, error) {
	d, root := settingsDecoder(newSource("", nil))
	next := s.clone()
	for _, key := range keys {
		r, ok := s.resolve(d, root, key)
		if !ok || d.refuseLocal(r.key) {
			return nil, d.err()
		}
		maps.DeleteFunc(next, func(k, _ string) bool { return Within(k, r.key) })
	}
	next.closeGaps(root, "")
	return next, nil
}

// closeGaps modifies s: it renumbers the entries of each list at or below key.
func (s Settings) closeGaps(n *keyNode, key string) {
	for _, inner := range n.children {
		s.closeGaps(inner, subKey(key, inner.name))
	}
	if n.shape != shapeList {
		return
	}
	keys, count := slices.DeleteFunc(slices.Collect(maps.Keys(s)), func(k string) bool { return !Within(k, key) }), 0
	for i := range maxListIndex + 1 {
		from, to, exists := subKey(key, strconv.Itoa(i)), subKey(key, strconv.Itoa(count)), false
		for _, k := range keys {
			if Within(k, from) {
				value := s[k]
				delete(s, k)
				s[to+k[len(from):]], exists = value, true
			}
		}
		if exists {
			count++
		}
	}
}

// Diff returns the changes that turn s into to, sorted by key.
func (s Settings) Diff(to Settings) []Change {
	var changes []Change
	for key, old := range s {
		if to[key] != old {
			changes = append(changes, Change{key, old, to[key]})
		}
	}
	for key, value := range to {
		if _, ok := s[key]; !ok {
			changes = append(changes, Change{Key: key, New: value})
		}
	}
	slices.SortFunc(changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	return changes
}

// Apply returns the settings after the changes. It fails with ErrConflict if a key does not have
// the old value of its change, and with an *Error for a key that is unknown, local or not canonical,
// or for a wrong value. New values are normalised, so store the Diff to the result.
func (s Settings) Apply(changes []Change) (Settings, error) {
	d, root := settingsDecoder(newSource("", nil))
	next := s.clone()
	for _, c := range changes {
		if next[c.Key] != c.Old {
			return nil, fmt.Errorf("%w: %s no longer has the value that this change replaces", ErrConflict, c.Key)
		}
		if delete(next, c.Key); c.New == "" {
			continue
		}
		n, _ := d.storedKey(root, c.Key, c.New)
		if n == nil {
			continue
		}
		if v, ok := d.valueNode(n, c.Key, c.New, settingsLine); ok {
			flattener{decoder: d, out: next}.flatten(n, c.Key, v)
		}
	}
	if err := d.err(); err != nil {
		return nil, err
	}
	return next, nil
}

func (s Settings) clone() Settings {
	next := make(Settings, len(s)+1)
	maps.Copy(next, s)
	return next
}
