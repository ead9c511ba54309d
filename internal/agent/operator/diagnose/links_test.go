package diagnose

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

func TestLinksAreSeparateOnlyOnOtherPorts(t *testing.T) {
	m := NewMachine(t.TempDir())
	for entry := range strings.FieldsSeq(`br0/lower_bond0 bond0/lower_eth0 bond0/lower_eth1 bond0.7/lower_bond0
		eth0/device eth1/device eth2/device eth2.7/lower_eth2 vf0/device/physfn ovs0`) {
		if err := os.MkdirAll(m.path("sys/class/net/"+entry), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cfg := &config.Config{}
	cfg.Heartbeat.Stores = []config.Store{{Type: "dir", Path: "/mnt/nas/.haven"}}
	servers := storeServers(cfg, "40 1 0:50 / /mnt/nas rw - nfs4 nas:/vms rw,clientaddr=10.0.0.1,addr=10.7.0.9\n")
	for storage, want := range map[string]bool{"eth2": true, "eth2.7": true, "br0": false, "bond0.7": false, "vf0": false, "ovs0": false} {
		nets := subnets{"br0": {netip.MustParsePrefix("10.0.0.1/24")}}
		nets[storage] = append(nets[storage], netip.MustParsePrefix("10.7.0.1/24"))
		if got := m.separateLinks(nets, netip.MustParseAddr("10.0.0.1"), servers); got != want {
			t.Errorf("storage on %s: separate is %t", storage, got)
		}
	}
}
