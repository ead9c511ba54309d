package setup

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

// name returns the host's name in the cluster: the given one, or the short host name.
func (h *Host) name(given string) (haven.HostID, error) {
	if given == "" {
		given, _, _ = strings.Cut(h.Hostname, ".")
	}
	id, err := haven.ParseHostID(strings.ToLower(given))
	switch {
	case err != nil:
		return "", fmt.Errorf("%w; set the host name with 'hostnamectl set-hostname'", err)
	case id == "localhost":
		return "", errors.New("this host is called localhost; give it a name of its own with 'hostnamectl set-hostname'")
	case !h.matchesHostname(id):
		return "", fmt.Errorf("this host is called %s, not %s; use its short or fully qualified name", h.Hostname, id)
	}
	return id, nil
}

// matchesHostname reports whether id names this machine. Either name may be the short form of the other.
func (h *Host) matchesHostname(id haven.HostID) bool {
	own, other := strings.TrimSuffix(strings.ToLower(h.Hostname), ".")+".", string(id)+"."
	return strings.HasPrefix(own, other) || strings.HasPrefix(other, own)
}

// Interface is a network interface that is up.
type Interface struct {
	Name  string
	Addrs []netip.Addr
}

// Interfaces lists this machine's network interfaces that are up.
func Interfaces() ([]Interface, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("cannot list the network interfaces: %w", err)
	}
	var up []Interface
	for _, ifc := range all {
		addrs, err := ifc.Addrs()
		if err != nil || ifc.Flags&net.FlagUp == 0 {
			continue
		}
		found := Interface{Name: ifc.Name}
		for _, a := range addrs {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil {
				found.Addrs = append(found.Addrs, prefix.Addr())
			}
		}
		up = append(up, found)
	}
	return up, nil
}

// reachable returns the addresses at which other hosts might reach this one.
func (ifc Interface) reachable() []netip.Addr {
	// The private bridges of libvirt and of containers have the same address on every host.
	if slices.ContainsFunc([]string{"virbr", "docker", "podman"}, func(p string) bool { return strings.HasPrefix(ifc.Name, p) }) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(ifc.Addrs), func(a netip.Addr) bool { return !a.IsGlobalUnicast() })
}

// proposeAddresses returns one address of each interface but the management interface, IPv4 if there is one.
func proposeAddresses(interfaces []Interface, self config.Host) (found []netip.Addr) {
	management := func(ifc Interface) bool { return slices.Contains(ifc.reachable(), self.Address) }
	if len(self.OtherAddresses) > 0 || !slices.ContainsFunc(interfaces, management) {
		return nil
	}
	for _, ifc := range interfaces {
		if addrs := ifc.reachable(); len(addrs) > 0 && !management(ifc) && len(found) < config.MaxOtherAddresses {
			found = append(found, addrs[max(0, slices.IndexFunc(addrs, netip.Addr.Is4))])
		}
	}
	return found
}

// FindAddress chooses the management address: that of the interface with the default route,
// or the only one. IPv4 is preferred. routes is the text of /proc/net/route.
func FindAddress(interfaces []Interface, routes string) (netip.Addr, error) {
	var found, routed []netip.Addr
	for _, ifc := range interfaces {
		addrs := ifc.reachable()
		if found = append(found, addrs...); hasDefaultRoute(routes, ifc.Name) {
			routed = append(routed, addrs...)
		}
	}
	if len(routed) > 0 {
		found = routed
	}
	if slices.ContainsFunc(found, netip.Addr.Is4) {
		found = slices.DeleteFunc(found, netip.Addr.Is6)
	}
	switch len(found) {
	case 0:
		return netip.Addr{}, errors.New("this host has no address that others could reach")
	case 1:
		return found[0], nil
	}
	return netip.Addr{}, fmt.Errorf("this host has several addresses: %s", strings.Trim(fmt.Sprint(found), "[]"))
}

func hasDefaultRoute(routes, name string) bool {
	for line := range strings.Lines(routes) {
		// Iface Destination Gateway Flags RefCnt Use Metric Mask
		if f := strings.Fields(line); len(f) > 7 && f[0] == name && f[1] == "00000000" && f[7] == "00000000" {
			return true
		}
	}
	return false
}
