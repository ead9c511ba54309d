package config

import (
	"net"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
)

// HostOfMachine returns the configured host that this machine is, given its hostname. A machine that was renamed
// keeps the name in its certificate. It must also have one of that host's addresses, so that a machine with a copy
// of the host's disk does not take its place.
func (c *Config) HostOfMachine(hostname string) (haven.HostID, error) {
	named, err := c.FindHost(hostname)
	certified, unreadable := pki.FileIdentity(c.API.CertFile)
	if unreadable != nil || certified.Host == named {
		return named, err
	}
	if h, listed := c.Host(certified.Host); listed && slices.ContainsFunc(h.Addresses(), isOwnAddress) {
		return certified.Host, nil
	}
	return named, err
}

// isOwnAddress asks the interfaces. With ip_nonlocal_bind, as for keepalived, a socket binds to any address.
func isOwnAddress(addr netip.Addr) bool {
	if addr.IsLoopback() { // The interface lists only 127.0.0.1, but has all of its network.
		return true
	}
	present, _ := net.InterfaceAddrs() // Without the list, no address is known to be this machine's.
	return slices.ContainsFunc(present, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Unmap() == addr.Unmap().WithZone("")
	})
}
