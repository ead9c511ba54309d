package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/plain"
)

// Network is a bridge, or another device of a host to which guests could be attached.
type Network struct {
	uplink.Settings
	// Libvirt names the libvirt network that has created the bridge. The fields below are valid only if it is set.
	Libvirt string `json:"libvirt,omitempty"`
	// Addressing is its forward mode with the host's addresses, such as "nat 192.168.122.1/24".
	Addressing string `json:"addressing,omitempty"`
	// Reservations are the fixed addresses of its DHCP server, such as "192.168.122.5 for 52:54:00:00:00:05".
	Reservations []string `json:"reservations,omitempty"`
}

// title identifies a network across hosts. libvirt numbers its own bridges differently on each.
func (n Network) title() string {
	switch {
	case n.Libvirt != "":
		return "the libvirt network " + n.Libvirt
	case n.Bridge:
		return "the bridge " + n.Name
	}
	return "the device " + n.Name
}

// shortestBlock is the least for which the kernel's spanning tree can block a port. libvirt's own bridges have it.
const shortestBlock = 4 * time.Second

// checkNetworks checks the bridges for spanning tree, and compares each network that has guests between the hosts.
func checkNetworks(b *reportBuilder, s *Collected) {
	inUse := map[string]bool{}
	onHosts := map[string]map[haven.HostID]Network{}
	for _, f := range s.hypervisors() {
		for _, n := range f.Networks {
			inUse[n.title()] = inUse[n.title()] || n.HasGuests
			if onHosts[n.title()] == nil {
				onHosts[n.title()] = map[haven.HostID]Network{}
			}
			onHosts[n.title()][f.Host] = n
		}
	}
	for i := range s.Facts {
		f := &s.Facts[i]
		for _, n := range f.Networks {
			forGuests := f.VMs != nil && (inUse[n.title()] || len(n.Uplinks) > 0)
			if n.Bridge && (forGuests || n.CarriesHost) {
				checkSpanningTree(b, f.Host, n)
			}
		}
	}
	for _, title := range slices.Sorted(maps.Keys(onHosts)) {
		if inUse[title] {
			compareNetwork(b, title, onHosts[title])
		}
	}
}

// hypervisors returns the facts of the hosts that run VMs.
func (s *Collected) hypervisors() (all []*Facts) {
	for i := range s.Facts {
		if s.Facts[i].VMs != nil {
			all = append(all, &s.Facts[i])
		}
	}
	return all
}

func checkSpanningTree(b *reportBuilder, host haven.HostID, n Network) {
	if n.Blocks <= shortestBlock {
		b.ok(host, n.title()+" does not hold up new ports")
		return
	}
	blocks := plain.Duration(n.Blocks)
	found := fmt.Sprintf("spanning tree blocks each new port of %s for %s", n.title(), blocks)
	why := "A guest is cut off for that long after each restart or migration, and all guests are after a brief loss of the carrier."
	if n.CarriesHost {
		found += ", and it carries the host's management or storage network"
		why += " So is the host, which can then lose its storage lease or be fenced."
	}
	b.warn(host, found, why, spanningTreeAdvice(n))
}

// spanningTreeAdvice avoids 'nmcli connection up', which would take the guests' taps out of the bridge.
func spanningTreeAdvice(n Network) string {
	name := plain.ShellQuote(n.Name)
	do := "Turn it off with 'ip link set " + name + " type bridge stp_state 0'. "
	if n.Libvirt != "" {
		return do + "To keep it so, remove the bridge's delay with 'virsh net-edit " + plain.ShellQuote(n.Libvirt) + "'."
	}
	if len(n.Uplinks) > 1 {
		do = "If two of the ports " + plain.JoinAtMost(n.Uplinks, 4) + " lead to the same network, put them into a bond first, or they would form a loop. " + do
	}
	return do + `To keep it off with NetworkManager, run 'nmcli connection modify "$(nmcli -g GENERAL.CONNECTION device show ` + name + `)" bridge.stp no'. ` +
		"Otherwise set bridge_stp off (ifupdown), stp: false (netplan) or STP=no (systemd-networkd). On the switch, make the host's port an edge port."
}

func compareNetwork(b *reportBuilder, title string, on map[haven.HostID]Network) {
	compare := func(setting string, value func(Network) string, why, do string) {
		values := map[haven.HostID]string{}
		for host, n := range on {
			values[host] = value(n)
		}
		if differ := describeDifference(values); differ != "" {
			b.warn("", fmt.Sprintf("the hosts differ in the %s of %s: %s", setting, title, differ), why, do)
		}
	}
	compare("MTU", func(n Network) string { return strconv.Itoa(n.MTU) },
		"A guest that moves to a smaller MTU loses its large packets. It answers pings, but its transfers hang.",
		"Give it and its uplink the same MTU on all hosts.")
	compare("VLAN filtering", func(n Network) string { return map[bool]string{true: "enabled", false: "disabled"}[n.VLANFiltering] },
		"A guest that moves can lose its VLANs, or end up in another one.",
		"Set vlan_filtering alike on all hosts, with the same VLANs; 'bridge vlan show' lists them.")
	compare("addresses", func(n Network) string { return n.Addressing },
		"A guest that moves keeps an address and a gateway that do not work there.",
		"Define the network alike on all hosts; 'virsh net-dumpxml' shows it.")
	compareReservations(b, title, on)
}

func compareReservations(b *reportBuilder, title string, on map[haven.HostID]Network) {
	var all []string
	for _, n := range on {
		all = append(all, n.Reservations...)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for _, host := range slices.Sorted(maps.Keys(on)) {
		missing := slices.DeleteFunc(slices.Clone(all), func(r string) bool { return slices.Contains(on[host].Reservations, r) })
		if len(missing) > 0 {
			b.warn(host, title+" lacks DHCP reservations that other hosts have: "+plain.JoinAtMost(missing, 3),
				"Those guests get another address after a move to this host.",
				"Add each with 'virsh net-update "+plain.ShellQuote(on[host].Libvirt)+" add ip-dhcp-host FILE --live --config'.")
		}
	}
}

// describeDifference lists the hosts for each value, or returns "" if they all agree. Empty values are unknown.
func describeDifference(values map[haven.HostID]string) string {
	hostsWith := map[string][]haven.HostID{}
	for _, host := range slices.Sorted(maps.Keys(values)) {
		if v := values[host]; v != "" {
			hostsWith[v] = append(hostsWith[v], host)
		}
	}
	if len(hostsWith) < 2 {
		return ""
	}
	var parts []string
	for _, v := range slices.Sorted(maps.Keys(hostsWith)) {
		parts = append(parts, v+" on "+plain.JoinAtMost(hostsWith[v], 4))
	}
	return strings.Join(parts, "; ")
}
