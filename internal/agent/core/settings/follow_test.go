package settings

import (
	"testing"

	"github.com/haven-ha/haven/internal/api/peer"
)

func TestHostNeverGoesBackToOlderSettings(t *testing.T) {
	id := func(generation, version uint64, digest string) peer.SettingsID {
		return peer.SettingsID{Generation: generation, Version: version, Digest: digest}
	}
	var st Store
	st.running.Store(&document{id: id(2, 5, "own")})
	for name, c := range map[string]struct {
		id                   peer.SettingsID
		fromMaster, fromPeer bool
	}{
		"newer":                     {id(2, 6, "other"), true, true},
		"the same":                  {id(2, 5, "own"), false, false},
		"same stamp, other content": {id(2, 5, "other"), true, false},
		"older":                     {id(2, 4, "other"), false, false},
		"of an older generation":    {id(1, 9, "other"), false, false},
	} {
		if master, other := st.shouldApply(c.id, true), st.shouldApply(c.id, false); master != c.fromMaster || other != c.fromPeer {
			t.Errorf("%s: taken from the master: %t, from another host: %t", name, master, other)
		}
	}
}
