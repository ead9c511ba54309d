package libvirt

import (
	"fmt"
	"slices"
	"testing"

	"github.com/haven-ha/haven/vmrestart"
)

func TestOnlyMissingOrOlderHistoryEntriesAreRestored(t *testing.T) {
	one := func(name string, created int, current bool) []vmrestart.HistoryEntry {
		return []vmrestart.HistoryEntry{{Name: name, XML: fmt.Sprintf("<domainsnapshot><creationTime>%d</creationTime></domainsnapshot>", created), Current: current}}
	}
	saved := one("a", 5, true)
	for name, tt := range map[string]struct{ local, want []vmrestart.HistoryEntry }{
		"nothing here":                  {nil, saved},
		"already restored":              {saved, nil},
		"older one of that name":        {one("a", 4, true), saved},
		"newer one of that name":        {one("a", 6, true), nil},
		"leftover is no longer current": {one("b", 4, true), saved},
		"new one stays current":         {one("b", 6, true), one("a", 5, false)},
	} {
		if got := missingEntries(saved, tt.local); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
