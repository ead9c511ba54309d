package cluster

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestSetPeers(t *testing.T) {
	now := time.Unix(1, 0)
	at := map[haven.HostID]netip.AddrPort{
		"a": netip.MustParseAddrPort("10.0.0.1:1"), "b": netip.MustParseAddrPort("10.0.0.2:1"), "c": netip.MustParseAddrPort("10.0.0.3:1"),
	}
	peers := func(ids ...haven.HostID) map[haven.HostID]netip.AddrPort {
		all := map[haven.HostID]netip.AddrPort{}
		for _, id := range ids {
			all[id] = at[id]
		}
		return all
	}
	raw, err := Meta{Boot: "boot", Role: haven.RoleHypervisor, APIPort: 1}.encode()
	if err != nil {
		t.Fatal(err)
	}
	tb := newTable(now, "a", peers("a"))
	want := func(when string, live, known, missing []haven.HostID) {
		t.Helper()
		if lacks, _ := tb.missing(); !slices.Equal(tb.live, live) || !slices.Equal(tb.sorted(), known) || !slices.Equal(lacks, missing) {
			t.Errorf("%s: live %v, known %v, missing %v; want %v, %v, %v", when, tb.live, tb.sorted(), lacks, live, known, missing)
		}
	}
	type ids = []haven.HostID
	tb.onAlive(now, "a", at["a"], raw)
	tb.onAlive(now, "b", at["b"], raw)
	want("b is a stranger", ids{"a"}, ids{"a", "b"}, nil)
	if events := tb.setPeers(now, peers("a", "b", "c")); len(events) != 1 || events[0].Kind != EventJoined || events[0].Member.Host != "b" {
		t.Errorf("events %v, want that b joined", events)
	}
	want("b and c were added", ids{"a", "b"}, ids{"a", "b", "c"}, ids{"c"})
	tb.setPeers(now, peers("a"))
	want("both were removed", ids{"a"}, ids{"a", "b"}, nil)
	tb.onGone(now, "b")
	want("b has ended", ids{"a"}, ids{"a"}, nil)
}
