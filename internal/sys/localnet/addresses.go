// Package localnet finds out whether an address leads to this host, and whether a server listens
// there. It asks no name server, and no server sees a connection: some exit after their first client.
package localnet

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Host holds the names and addresses of this host.
type Host struct {
	name      string
	hostsFile string
	prefixes  []netip.Prefix // in the kernel's order
}

// ReadHost reads this host's names and addresses. proc is /proc.
func ReadHost(proc string) (Host, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return Host{}, fmt.Errorf("list this host's addresses: %w", err)
	}
	// A missing file provides no names.
	name, _ := os.ReadFile(filepath.Join(proc, "sys/kernel/hostname"))
	hosts, _ := os.ReadFile("/etc/hosts")
	h := Host{name: strings.ToLower(strings.TrimSpace(string(name))), hostsFile: strings.ToLower(string(hosts))}
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			h.prefixes = append(h.prefixes, prefix)
		}
	}
	return h, nil
}

// WithHostsFile returns a Host that knows only the names in the text of a hosts file.
func WithHostsFile(text string) Host { return Host{hostsFile: strings.ToLower(text)} }

// Resolve returns the addresses of this host for which a name or address stands. It returns none if
// the name also leads to another host, or to an address that may move to one.
func (h Host) Resolve(name string) []netip.Addr {
	addresses := h.LookUp(name)
	fixed := h.FixedAddresses()
	if slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !a.IsLoopback() && !slices.Contains(fixed, a) }) {
		return nil
	}
	return addresses
}

// SubnetOf returns the subnet in which this host is a neighbour of an address, or the zero value if there is none.
func (h Host) SubnetOf(addr netip.Addr) netip.Prefix {
	for _, p := range h.prefixes {
		if p.Contains(addr) {
			return p.Masked()
		}
	}
	return netip.Prefix{}
}

// Loopback reports whether a name or address leads every host to itself.
func Loopback(name string) bool { return len(Host{}.Resolve(name)) > 0 }

// LookUp returns the addresses for which a name or address stands, as far as this host knows without a name server.
func (h Host) LookUp(name string) (addresses []netip.Addr) {
	name = strings.ToLower(strings.Trim(name, "[]."))
	addr, err := netip.ParseAddr(name)
	switch {
	case name == "":
		return nil
	case addr.IsUnspecified(), name == "localhost", name == "localhost.localdomain", name == "ip6-localhost", strings.HasSuffix(name, ".localhost"):
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	case err == nil:
		return []netip.Addr{addr.Unmap().WithZone("")}
	}
	for line := range strings.Lines(h.hostsFile) {
		line, _, _ = strings.Cut(line, "#")
		if fields := strings.Fields(line); len(fields) > 1 && slices.Contains(fields[1:], name) {
			if addr, err := netip.ParseAddr(fields[0]); err == nil {
				addresses = append(addresses, addr.Unmap())
			}
		}
	}
	if len(addresses) == 0 && (name == h.name || strings.HasPrefix(name, h.name+".") || strings.HasPrefix(h.name, name+".")) {
		return h.FixedAddresses()
	}
	return addresses
}

// FixedAddresses returns this host's addresses, except those that were added to the subnet of another one, as
// keepalived and Pacemaker add a floating address. The kernel lists the primary address first only for IPv4.
func (h Host) FixedAddresses() (fixed []netip.Addr) {
	for i, p := range h.prefixes {
		others := slices.Concat(h.prefixes[:i], h.prefixes[i+1:])
		covers := func(o netip.Prefix) bool { return o.Addr() != p.Addr() && o.Contains(p.Addr()) }
		secondary := p.Addr().Is4() && slices.ContainsFunc(h.prefixes[:i], covers)
		floating := secondary || (p.IsSingleIP() && slices.ContainsFunc(others, covers))
		if !floating {
			fixed = append(fixed, p.Addr())
		}
	}
	return fixed
}
