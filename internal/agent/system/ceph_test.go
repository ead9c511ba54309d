package system

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ceph"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestRBDUnlockerHasTheHostsAddressesAndThePoolsCluster(t *testing.T) {
	management, storage := netip.MustParseAddr("10.0.0.11"), netip.MustParseAddr("10.2.0.11")
	dead := config.Host{Address: management, StorageAddresses: []netip.Addr{storage}}
	dead.Fencing.Storage = []string{"second"}
	dead.Fencing.Devices = map[string]config.Device{
		"second": {Driver: "ceph", Ceph: config.Ceph{Conf: "/etc/ceph/second.conf"}, Covers: haven.Coverage{RBDPools: []string{"ssd"}}},
	}
	cfg := &config.Config{Hosts: map[haven.HostID]config.Host{"a": dead, "b": {Address: netip.MustParseAddr("10.0.0.12")}}}
	for pool, conf := range map[string]string{"ssd": "/etc/ceph/second.conf", "vms": ""} {
		got := must.Value(Real{FenceLauncher: []string{"launch"}}.rbdUnlocker(cfg, "a", pool))(t).(ceph.Unlocker)
		if got.Conf != conf || !slices.Equal(got.Addresses, []netip.Addr{management, storage}) {
			t.Errorf("pool %s: got %+v", pool, got)
		}
	}
}
