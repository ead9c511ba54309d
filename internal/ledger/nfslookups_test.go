package ledger

import (
	"reflect"
	"testing"

	"github.com/haven-ha/haven"
)

func mountOfA(boot haven.BootID) SetLockTests {
	return SetLockTests{Host: "a", Tests: LockTests{Boot: boot, Mounts: []NFSMount{{Point: "/srv", Server: "nas", Owner: "a"}}}}
}

func lookupOfA(by haven.HostID, boot haven.BootID, found bool) RecordNFSLookups {
	return RecordNFSLookups{By: by, Results: []NFSLookupResult{{Host: "a", Boot: boot, Server: "nas", Owner: "a", Found: found}}}
}

// nfsLookupHistory has a client that one voter finds, and another misses.
func nfsLookupHistory() (all []happened) {
	for i, c := range with(leased(), mountOfA("a1"), lookupOfA("b", "a1", true), lookupOfA("c", "a1", false), lookupOfA("c", "a0", true)) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

func TestNFSLookupsBelongToOneClientOfOneBoot(t *testing.T) {
	type ids = []haven.HostID
	for name, tt := range map[string]struct {
		commands      []Command
		found, missed ids
	}{
		"two voters":         {[]Command{lookupOfA("c", "a1", true), lookupOfA("b", "a1", true)}, ids{"b", "c"}, nil},
		"a later answer":     {[]Command{lookupOfA("b", "a1", true), lookupOfA("b", "a1", false)}, nil, ids{"b"}},
		"the host itself":    {[]Command{lookupOfA("a", "a1", true)}, nil, nil},
		"an earlier boot":    {[]Command{lookupOfA("b", "a0", true)}, nil, nil},
		"the host reboots":   {[]Command{lookupOfA("b", "a1", true), newBootOfA(), mountOfA("a2")}, nil, nil},
		"and is found again": {[]Command{lookupOfA("b", "a1", true), newBootOfA(), mountOfA("a2"), lookupOfA("c", "a2", true)}, ids{"c"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := build(t, with(with(leased(), mountOfA("a1")), tt.commands...)...)
			h := s.Hosts["a"]
			if got := h.NFSLookup("nas", "a"); !reflect.DeepEqual(got.Found, tt.found) || !reflect.DeepEqual(got.Missed, tt.missed) {
				t.Errorf("got %+v, want %v and %v", got, tt.found, tt.missed)
			}
			if len(h.NFSLookups) > 1 {
				t.Errorf("old lookups are kept: %+v", h.NFSLookups)
			}
		})
	}
}
