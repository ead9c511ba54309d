package config

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Rebase is a three-way merge: it applies the changes from base to edited onto s, which also derives
// from base. List entries are matched by name. A key that both sides changed differently gets the
// edited value, and is returned as a conflict whose Old is the value in s. The result is not
// validated.
func (s Settings) Rebase(base, edited Settings) (merged Settings, conflicts []Change) {
	lists := keyTree().lists("")
	merged, theirs := s.byName(lists)
	base, before := base.byName(lists)
	edited, ours := edited.byName(lists)
	changes := base.Diff(edited)
	for _, list := range lists {
		for _, entry := range ours[list] {
			// An edited entry that s has removed is restored with all its keys.
			if base.has(entry) && !merged.has(entry) && slices.ContainsFunc(changes, func(c Change) bool { return Within(c.Key, entry) }) {
				for _, key := range sortedKeys(edited) {
					if Within(key, entry) && base[key] == edited[key] {
						changes = append(changes, Change{key, base[key], edited[key]})
					}
				}
			}
		}
	}
	for _, c := range changes {
		if now := merged[c.Key]; now != c.Old && now != c.New {
			conflicts = append(conflicts, Change{Key: strings.ReplaceAll(c.Key, nameMark, ""), Old: now, New: c.New})
		}
		if delete(merged, c.Key); c.New != "" {
			merged[c.Key] = c.New
		}
	}
	for _, list := range lists {
		order := slices.Concat(ours[list], theirs[list])
		if kept := len(before[list]); slices.Equal(before[list], ours[list][:min(kept, len(ours[list]))]) {
			order = slices.Concat(theirs[list], ours[list]) // The edit has at most appended entries.
		}
		count := 0
		for _, entry := range order {
			if merged.rename(entry, subKey(list, strconv.Itoa(count))) {
				count++
			}
		}
	}
	merged.dropFilledSections()
	return merged, conflicts
}

// nameMark encloses an entry's name in a key, so that it is neither a number nor the prefix of another.
const nameMark = "\x00"

// byName returns s with names in place of the numbers of list entries, and each list's new keys in order.
func (s Settings) byName(lists []string) (Settings, map[string][]string) {
	named, order := s.clone(), map[string][]string{}
	for _, list := range lists {
		for i, name := range s.entryNames(list) {
			entry := list + "." + nameMark + cmp.Or(name, strconv.Itoa(i)) + nameMark
			for slices.Contains(order[list], entry) { // Validation reports the duplicate.
				entry += nameMark
			}
			named.rename(subKey(list, strconv.Itoa(i)), entry)
			order[list] = append(order[list], entry)
		}
	}
	return named, order
}

// rename modifies s: it moves a section, and reports whether there was one.
func (s Settings) rename(from, to string) bool {
	moved := Settings{}
	for key, value := range s {
		if Within(key, from) {
			moved[to+key[len(from):]] = value
			delete(s, key)
		}
	}
	maps.Copy(s, moved)
	return len(moved) > 0
}

// lists returns the keys of the lists of sections at or below n, whose key is given.
func (n *keyNode) lists(key string) (keys []string) {
	if n.shape == shapeList {
		return []string{key}
	}
	for _, inner := range n.children {
		keys = append(keys, inner.lists(subKey(key, inner.name))...)
	}
	return keys
}
