package config

import (
	"net/netip"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx"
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

func isOwnAddress(addr netip.Addr) bool {
	socket, err := netx.Real{}.ListenPacket("udp", netip.AddrPortFrom(addr, 0).String())
	return err == nil && socket.Close() == nil
}
