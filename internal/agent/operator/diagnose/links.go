package diagnose

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// maxLinkDepth bounds the stack of VLANs, bridges and bonds above a physical port.
const maxLinkDepth = 8

// subnets holds the addresses of each network interface, by name.
type subnets map[string][]netip.Prefix

// readSubnets returns the addresses of this host's interfaces. It skips interfaces that it cannot read.
func readSubnets() subnets {
	all := subnets{}
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				all[i.Name] = append(all[i.Name], p)
			}
		}
	}
	return all
}

// storeServers returns the addresses of the servers that stores are mounted from.
func storeServers(cfg *config.Config, mounts string) (servers []netip.Addr) {
	for _, s := range cfg.Heartbeat.Stores {
		servers = append(servers, serversOf(s, mounts)...)
	}
	return servers
}

// StoreServers returns the addresses of a store's server, as far as the kernel shows them.
func (m *Machine) StoreServers(s config.Store) []netip.Addr {
	return serversOf(s, m.readText("proc/self/mountinfo"))
}

func serversOf(s config.Store, mounts string) []netip.Addr {
	if !filepath.IsAbs(s.Path) { // A store in a Ceph pool has no path.
		return nil
	}
	return fileid.ParseMounts(mounts).Servers(s.Path)
}

// separateLinks reports whether one of the servers is known to be reached through other physical ports
// than the management network. The link to a server behind a router is unknown.
func (m *Machine) separateLinks(nets subnets, management netip.Addr, servers []netip.Addr) bool {
	own := m.portsTo(nets, management)
	shared := func(port string) bool { return slices.Contains(own, port) }
	return len(own) > 0 && slices.ContainsFunc(servers, func(server netip.Addr) bool {
		ports := m.portsTo(nets, server)
		return len(ports) > 0 && !slices.ContainsFunc(ports, shared)
	})
}

// portsTo returns the physical ports of all interfaces in the subnet of an address.
func (m *Machine) portsTo(nets subnets, addr netip.Addr) (ports []string) {
	for name, prefixes := range nets {
		if slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(addr) }) {
			ports = append(ports, m.portsBelow(name, maxLinkDepth)...)
		}
	}
	return ports
}

func (m *Machine) portsBelow(name string, depth int) (ports []string) {
	dir := m.path("sys/class/net/" + name)
	if _, err := os.Stat(dir + "/device/physfn"); err == nil || depth == 0 {
		return nil // An SR-IOV function shares the cable of another interface.
	}
	entries, _ := os.ReadDir(dir) // Without them the ports are unknown.
	for _, e := range entries {
		if lower, ok := strings.CutPrefix(e.Name(), "lower_"); ok {
			ports = append(ports, m.portsBelow(lower, depth-1)...)
		} else if e.Name() == "device" {
			ports = append(ports, name)
		}
	}
	return ports
}
