package haven

import (
	"slices"
	"strconv"
	"strings"
)

// GuestNetwork is what a VM's network interface is connected to, as its definition names it.
type GuestNetwork struct {
	Kind      GuestNetworkKind `json:"kind"`
	Name      string           `json:"name"`
	PortGroup string           `json:"portgroup,omitempty"`
	// VLAN is the tag that the interface itself sets; 0 for none.
	VLAN uint16 `json:"vlan,omitempty"`
}

// GuestNetworkKind says what the name of a GuestNetwork refers to.
type GuestNetworkKind string

// The kinds of guest networks.
const (
	NetworkBridge  GuestNetworkKind = "bridge"  // a Linux or Open vSwitch bridge
	NetworkLibvirt GuestNetworkKind = "network" // a libvirt network
	NetworkDevice  GuestNetworkKind = "device"  // a device of the host, as with macvtap
)

// String returns a name such as "bridge br0 VLAN 20".
func (n GuestNetwork) String() string {
	name := string(n.Kind) + " " + n.Name
	if n.PortGroup != "" {
		name += " portgroup " + n.PortGroup
	}
	if n.VLAN != 0 {
		name += " VLAN " + strconv.Itoa(int(n.VLAN))
	}
	return name
}

// GuestNetworks returns the networks that the VM is connected to. If an older version read the
// definition, they lack VLAN tags and portgroups. The caller must not change the result.
func (n *VMNeeds) GuestNetworks() (all []GuestNetwork) {
	if len(n.Connected) > 0 {
		return slices.Clip(n.Connected)
	}
	for _, network := range n.Networks {
		kind, name, _ := strings.Cut(network, ":")
		all = append(all, GuestNetwork{Kind: GuestNetworkKind(kind), Name: name})
	}
	for _, need := range n.Host {
		if need.Kind == "interface" {
			all = append(all, GuestNetwork{Kind: NetworkDevice, Name: need.Name})
		}
	}
	return all
}

// NetworkLostPolicy says what is done with a VM whose host has lost one of the VM's networks.
type NetworkLostPolicy string

// The responses to a lost network. Without one, the cluster's configuration decides.
const (
	NetworkLostReport  NetworkLostPolicy = "report"  // report it, and avoid that host
	NetworkLostMigrate NetworkLostPolicy = "migrate" // also move it live to a host that has the network
	NetworkLostIgnore  NetworkLostPolicy = "ignore"  // its networks are not watched
)
