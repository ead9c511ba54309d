package evidence

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

func TestServedStorage(t *testing.T) {
	now := time.Now()
	addrs := func(texts ...string) (all []netip.Addr) {
		for _, text := range texts {
			all = append(all, netip.MustParseAddr(text))
		}
		return all
	}
	const bridge = "192.168.122.1"
	for _, tt := range []struct {
		name    string
		servers []netip.Addr
		age     time.Duration
		want    haven.HostID
	}{
		{name: "a hypervisor", servers: addrs("10.0.0.1"), want: "h1"},
		{name: "two portals of one hypervisor", servers: addrs("10.0.0.1", "10.0.1.1"), want: "h1"},
		{name: "portals of two hypervisors", servers: addrs("10.0.0.1", "10.0.0.3")},
		{name: "a portal elsewhere", servers: addrs("10.0.0.9", "10.0.0.1")},
		{name: "a NAS", servers: addrs("10.0.0.9")},
		{name: "a NAS that runs the witness", servers: addrs("10.0.0.4")},
		{name: "an address that each host has", servers: addrs(bridge)},
		{name: "an old report", servers: addrs("10.0.0.1"), age: time.Hour},
	} {
		e := &Store{reports: map[haven.HostID]*HostReport{"h1": {}, "h2": {}, "h3": {}, "witness": {}}}
		e.reports["h1"].Setup.Addresses = addrs("10.0.0.1", "10.0.1.1", bridge)
		e.reports["h3"].Setup.Addresses = addrs("10.0.0.3", bridge)
		e.reports["witness"].Setup.Addresses = addrs("10.0.0.4")
		e.reports["h2"].At = now.Add(-tt.age)
		e.reports["h2"].Setup = peer.Setup{
			Addresses:     addrs("10.0.0.2", bridge),
			RemoteStorage: []peer.RemoteStorage{{Store: "s1", Servers: tt.servers}, {Path: "/vms", Servers: tt.servers}},
		}
		want := map[haven.HostID]haven.ServedStorage{}
		if tt.want != "" {
			want[tt.want] = haven.ServedStorage{Stores: []string{"s1"}, Paths: []string{"/vms"}}
		}
		if got := e.ServedStorage([]haven.HostID{"h1", "h2", "h3"}, now); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v", tt.name, got)
		}
	}
}
