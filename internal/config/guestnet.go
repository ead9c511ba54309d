package config

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// NetworkLost is the response to a host that has lost a network of the guests.
type NetworkLost struct {
	Action   haven.NetworkLostPolicy
	Delay    time.Duration
	Probe    bool
	Gateways []netip.Addr `json:",omitempty"`
}

const (
	defaultNetworkLostDelay = 30 * time.Second
	maxGateways             = 16
)

// IsZero keeps the defaults out of the fingerprint, so that it equals the former version's.
func (n NetworkLost) IsZero() bool {
	return n.Action == haven.NetworkLostReport && n.Delay == defaultNetworkLostDelay && !n.Probe && len(n.Gateways) == 0
}

func (n *NetworkLost) section() field {
	actions := []haven.NetworkLostPolicy{haven.NetworkLostReport, haven.NetworkLostMigrate, haven.NetworkLostIgnore}
	return section("network_lost", "Response to a host that has lost a network that protected VMs use. It never fences a host or stops a VM.", []field{
		enum("action", &n.Action, actions, nil, "report: report it, and start VMs there only as a last resort. migrate: also live-migrate the VMs to a host where the network works. ignore: do not watch the networks. A VM's network_lost policy overrides this."),
		duration("delay", &n.Delay, 10*time.Second, 24*time.Hour, "How long the network must be down before VMs migrate."),
		boolean("probe", &n.Probe, "Whether hosts send each other one Ethernet frame a second on each of these networks. This finds a missing VLAN or a dead switch behind a good link."),
		addresses("gateways", &n.Gateways, maxGateways, "IPv4 addresses on the guests' networks, outside the cluster, that answer ARP. With probe, they show which host is cut off when no two hosts hear each other, as in a cluster of two."),
	})
}

func (k *checker) networkLost() {
	const key = "response.network_lost.gateways"
	n, hosts := k.c.Response.NetworkLost, k.c.HostIDs()
	for i, addr := range n.Gateways {
		at := fmt.Sprintf("%s.%d", key, i)
		switch owner := slices.IndexFunc(hosts, func(id haven.HostID) bool { return k.c.Hosts[id].HasAddress(addr) }); {
		case !addr.Is4(), addr.IsLoopback():
			k.reject(addr.String()+" cannot be asked by ARP", "write the gateway's IPv4 address on the guests' network", at)
		case owner >= 0 && k.c.Hosts[hosts[owner]].Role != haven.RoleWitness:
			k.reject(fmt.Sprintf("%s is an address of host %s, so its answers do not show which hosts are cut off", addr, hosts[owner]),
				"write the address of a router on the guests' network", at)
		}
	}
	if len(n.Gateways) > 0 && !n.Probe {
		k.warn("has no effect without the probe", "set response.network_lost.probe to true", key)
	}
}
