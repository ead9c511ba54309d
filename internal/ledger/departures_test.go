package ledger

import (
	"fmt"
	"testing"

	"github.com/haven-ha/haven"
)

func TestUnprotectedVMsHideNoEviction(t *testing.T) {
	s := &State{VMs: map[haven.VMID]*VM{"db": {ID: "db"}, "web": {ID: "web", Migration: &Migration{N: 3}}}}
	leave := func(d haven.Departures, id haven.VMID) haven.Departures {
		return d.After(haven.Inventory{}, haven.Inventory{VMs: []haven.VMInfo{{ID: id, State: haven.VMMigrating}}})
	}
	var none haven.Departures
	for name, tt := range map[string]struct {
		before  haven.Departures
		after   int // unprotected VMs that leave after db
		evicted bool
	}{
		"it is the oldest entry":      {none, len(none) - 1, true},
		"an unprotected VM is older":  {leave(none, "test"), len(none) - 2, true},
		"a protected VM is older":     {leave(none, "web"), len(none) - 2, false},
		"a recorded arrival is older": {none.WithArrival("web", 3), len(none) - 2, false},
		"the list has room":           {leave(none, "test"), 1, false},
	} {
		d := leave(tt.before, "db")
		for i := range tt.after {
			d = leave(d, haven.VMID(fmt.Sprint("other", i)))
		}
		if got := s.MayHaveEvictedBefore(d, "db"); got != tt.evicted {
			t.Errorf("%s: an entry may be evicted: %t", name, got)
		}
	}
}
