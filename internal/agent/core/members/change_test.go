package members

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

func name(i int) haven.HostID { return haven.HostID(fmt.Sprintf("kvm-%d", i)) }

func address(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 0, byte(i / 200), byte(1 + i%200)})
}

func configWithHosts(n int) *config.Config {
	c := &config.Config{Hosts: map[haven.HostID]config.Host{}}
	for i := 1; i <= n; i++ {
		c.Hosts[name(i)] = config.Host{ID: name(i), Address: address(i), Role: haven.RoleHypervisor}
	}
	return c
}

func TestHostListChangesByOneJoinOrRemoval(t *testing.T) {
	edited := func(edit func(*config.Host)) *config.Config {
		c := &config.Config{Hosts: maps.Clone(configWithHosts(3).Hosts)}
		h := c.Hosts[name(2)]
		edit(&h)
		c.Hosts[name(2)] = h
		return c
	}
	for _, c := range []struct {
		to      *config.Config
		origin  string
		want    Change
		refusal string
	}{
		{configWithHosts(3), "", Change{}, ""},
		{configWithHosts(4), OriginJoin, Change{Added: name(4)}, ""},
		{configWithHosts(2), OriginRemove, Change{Removed: name(3)}, ""},
		{configWithHosts(4), "", Change{}, "'haven host add kvm-4'"},
		{configWithHosts(4), OriginRemove, Change{}, "'haven host add kvm-4'"},
		{configWithHosts(2), "", Change{}, "'haven host remove kvm-3'"},
		{configWithHosts(5), OriginJoin, Change{}, "one host at a time"},
		{configWithHosts(1), OriginRemove, Change{}, "one host at a time"},
		{edited(func(h *config.Host) { h.Zone = "b" }), "", Change{}, ""},
		{edited(func(h *config.Host) { h.Address = address(9) }), "", Change{}, ""},
		{edited(func(h *config.Host) { h.Role = haven.RoleWitness }), "", Change{}, "with the new role"},
	} {
		got, err := CheckChange(configWithHosts(3), c.to, c.origin)
		if got != c.want || (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("to %v by %q: %+v, %v; want %+v, %q", c.to.HostIDs(), c.origin, got, err, c.want, c.refusal)
		}
	}
}

func TestHostListChangeWaitsForThePreviousOne(t *testing.T) {
	healthy := HostStatus{Host: "healthy", Registered: true, Connected: true, HasCurrentList: true}
	behind := HostStatus{Host: "behind", Registered: true, Connected: true}
	away, dead, joined := HostStatus{Host: "away", Registered: true}, HostStatus{Host: "dead", Registered: true, ConfirmedOff: true}, HostStatus{Host: "joined"}
	add := Change{Added: "new"}
	for _, c := range []struct {
		hosts   []HostStatus
		change  Change
		refusal string
	}{
		{[]HostStatus{healthy}, add, ""},
		{[]HostStatus{healthy, away}, add, ""},
		{[]HostStatus{healthy, dead, dead}, add, ""},
		{[]HostStatus{healthy, away, away}, add, "only 1 of 3"},
		{[]HostStatus{healthy, healthy, behind}, add, "behind does not run"},
		{[]HostStatus{healthy, healthy, behind}, Change{Removed: "healthy"}, "behind does not run"},
		{[]HostStatus{healthy, joined}, add, "joined has joined"},
		{[]HostStatus{behind, joined}, Change{Removed: "joined"}, ""},
		{[]HostStatus{healthy, dead, joined}, Change{Removed: "dead"}, ""},
	} {
		if err := CheckLastChangeApplied(c.hosts, c.change); (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v for %+v: %v, want %q", c.hosts, c.change, err, c.refusal)
		}
	}
}

func TestRemovalMustNotStrandAHost(t *testing.T) {
	old := HostStatus{Host: "old", Registered: true, Connected: true}
	newer := HostStatus{Host: "young", Registered: true, Connected: true, JoinedInVersion: 5}
	dead := HostStatus{Host: "old", Registered: true, ConfirmedOff: true}
	for name, c := range map[string]struct {
		hosts   []HostStatus
		refused bool
	}{
		"it knows only the one that leaves": {[]HostStatus{old, newer, {Host: "a", Registered: true, RunningVersion: 4}}, true},
		"it has seen the join":              {[]HostStatus{old, newer, {Host: "a", Registered: true, RunningVersion: 5}}, false},
		"it joined later":                   {[]HostStatus{old, newer, {Host: "a", Registered: true, JoinedInVersion: 6}}, false},
		"it reports":                        {[]HostStatus{old, newer, {Host: "a", Registered: true, Connected: true}}, false},
		"both are dead":                     {[]HostStatus{dead, newer, {Host: "a", Registered: true, ConfirmedOff: true}}, false},
	} {
		if err := CheckStranded(c.hosts, Change{Removed: "old"}); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The list follows each step from one host to 1 000 and back, and the next step needs half of them.
func TestListGrowsAndShrinks(t *testing.T) {
	live := config.NewLive(configWithHosts(1))
	l := New(Deps{Config: live})
	step := func(n int, origin string) {
		next := configWithHosts(n)
		change, err := CheckChange(live.Current(), next, origin)
		if err != nil {
			t.Fatalf("to %d hosts: %v", n, err)
		}
		hosts := make([]HostStatus, len(l.All()))
		for i, id := range l.All() {
			enough := i < (len(hosts)+1)/2
			hosts[i] = HostStatus{Host: id, Registered: true, Connected: enough, HasCurrentList: enough}
		}
		if err := CheckLastChangeApplied(hosts, change); err != nil {
			t.Fatalf("to %d hosts: %v", n, err)
		}
		if hosts[0].Connected = false; CheckLastChangeApplied(hosts, change) == nil {
			t.Fatalf("fewer than half of %d hosts may change the list", len(hosts))
		}
		live.Set(next)
		if len(l.All()) != n || !l.Has(name(n)) || l.Has(name(n+1)) || l.Large() != (n > MaxHeartbeatReaders) {
			t.Fatalf("the list has %d hosts, want %d; large: %v", len(l.All()), n, l.Large())
		}
	}
	first := l.ConfigFingerprint()
	for n := 2; n <= 1000; n++ {
		step(n, OriginJoin)
	}
	if l.ConfigFingerprint() == first {
		t.Error("the fingerprint did not follow")
	}
	for n := 999; n >= 1; n-- {
		step(n, OriginRemove)
	}
}
