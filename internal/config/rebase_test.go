package config

import (
	"maps"
	"slices"
	"testing"
)

func TestRebase(t *testing.T) {
	stores := func(list string) string { return "heartbeat: {stores: [" + list + "]}" }
	const a, b, c, d = "{name: a, path: /a},", "{name: b, path: /b},", "{name: c, path: /c},", "{name: d, path: /d},"
	const movedB = "{name: b, path: /x},"
	for name, k := range map[string]struct {
		base, theirs, edited, want string
		conflicts                  []Change
	}{
		"other keys":             {"cluster: a", "{cluster: a, fencing: {action: none}}", "cluster: b", "{cluster: b, fencing: {action: none}}", nil},
		"the same change":        {"cluster: a", "cluster: b", "cluster: b", "cluster: b", nil},
		"one key":                {"cluster: a", "cluster: b", "cluster: c", "cluster: c", []Change{{"cluster", "b", "c"}}},
		"both append":            {stores(a), stores(a + b), stores(a + c), stores(a + b + c), nil},
		"the entry has moved up": {stores(a + b + c), stores(b + c), stores(a + movedB + c), stores(movedB + c), nil},
		"the edit reorders":      {stores(a + b + c), stores(a + b + c + d), stores(c + a), stores(c + a + d), nil},
		"a name twice":           {stores(b), stores(b), stores(b + movedB), stores(b + movedB), nil},
		"a changed entry is cut": {stores(a + b), stores(a + movedB), stores(a), stores(a), []Change{{"heartbeat.stores.b.path", "/x", ""}}},
		"a cut entry is changed": {stores(a + b), stores(a), stores(a + movedB), stores(a + movedB), []Change{{"heartbeat.stores.b.path", "", "/x"}, {"heartbeat.stores.b.name", "", "b"}}},
	} {
		parse := func(text string) Settings {
			s, err := ParseSettings(name, []byte(text))
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		got, conflicts := parse(k.theirs).Rebase(parse(k.base), parse(k.edited))
		if !maps.Equal(got, parse(k.want)) || !slices.Equal(conflicts, k.conflicts) {
			t.Errorf("%s: got %q with conflicts %q", name, got, conflicts)
		}
	}
}
