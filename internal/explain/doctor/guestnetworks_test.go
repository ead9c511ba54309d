package doctor

import (
	"regexp"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// healthyNetworks returns a bridge, libvirt's NAT network, and a bridge that nothing uses. Only kvm-01 has guests.
func healthyNetworks(host haven.HostID) []Network {
	guests := host == "kvm-01"
	return []Network{
		{Name: "br0", Bridge: true, MTU: 1500, HasGuests: guests, Uplinks: []string{"eth0"}},
		{
			Name: "virbr-" + string(host), Bridge: true, MTU: 1500, HasGuests: guests, Blocks: 4 * time.Second,
			Libvirt: "default", Addressing: "nat 192.168.122.1/24", Reservations: []string{"192.168.122.5 for 52:54:00:00:00:05"},
		},
		{Name: "spare", Bridge: true, MTU: 1500 + int(host[len(host)-1]), Blocks: 30 * time.Second},
	}
}

func TestSpanningTreeAdviceFitsTheBridge(t *testing.T) {
	for want, change := range map[string]func(*Network){
		`30 s \| .*carrier\. \| Turn it off with 'ip link set br0 type bridge stp_state 0'.*nmcli .* br0\)" bridge.stp no.*edge port`: func(*Network) {},
		`management or storage network \| .*storage lease`: func(n *Network) { n.CarriesHost = true },
		`\| If two of the ports eth0, eth1 .* bond first`:  func(n *Network) { n.Uplinks = []string{"eth0", "eth1"} },
		`'virsh net-edit lan'\.$`:                          func(n *Network) { n.Libvirt = "lan" },
	} {
		n := healthyNetworks("kvm-01")[0]
		n.Blocks = 30 * time.Second
		change(&n)
		var b reportBuilder
		checkSpanningTree(&b, "kvm-01", n)
		f := b.all[0]
		if got := f.Found + " | " + f.Why + " | " + f.Advice; f.Weight != Warn || !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got %s: %s\nwant %s", f.Weight, got, want)
		}
	}
}
