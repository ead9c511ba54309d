package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Merge returns s with the keys of a YAML fragment set, and the fragment's base version. An entry of
// a list of sections, such as a store, is merged into the entry of the same name or else appended.
// A list of values replaces the present one. Keys that would have no effect, such as local keys, are
// errors. As with Set, the whole is not checked. The error is an *Error.
func (s Settings) Merge(name string, data []byte) (Document, error) {
	next := s.clone()
	doc, err := parseDocument(name, data, next)
	if err != nil {
		return Document{}, err
	}
	maps.Copy(next, doc.Settings)
	next.dropFilledSections()
	return Document{Settings: next, Base: doc.Base}, nil
}

// mergeEntries flattens each list entry at the index that the entry of the same name has in f.into.
// Entries with new names are appended.
func (f flattener) mergeEntries(n *keyNode, key string, v *yaml.Node) {
	names, seen := f.mergeTarget.entryNames(key), map[string]bool{}
	entries := oneOrList(v).Content
	if len(entries) == 0 {
		f.reject(v, key, "is empty, and a merge removes no entries", fmt.Sprintf("leave it out, or run 'haven config unset %s'", key))
	}
	for _, entry := range entries {
		named := child(entry, "name")
		if named == nil {
			f.reject(entry, key, "has an entry without a name", "add the key name, which says whether the entry is new or changes one")
			continue
		}
		name := strings.ToLower(strings.TrimSpace(named.Value))
		if seen[name] {
			f.reject(named, key, fmt.Sprintf("has two entries named %q", name), "rename one, or join them")
			continue
		}
		if seen[name] = true; !slices.Contains(names, name) {
			names = append(names, name)
		}
		f.flatten(n.entry, subKey(key, strconv.Itoa(slices.Index(names, name))), entry)
	}
}
