package diagnose

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/netx"
)

// MountTable returns the text of /proc/self/mountinfo.
func (m *Machine) MountTable() string { return m.readText("proc/self/mountinfo") }

// SourceAddress returns the local address from which this host reaches the given address, with the prefix length
// of its subnet.
func (m *Machine) SourceAddress(ctx context.Context, to netip.Addr) (netip.Prefix, error) {
	const anyPort = 2049 // Connecting a UDP socket sends nothing.
	conn, err := netx.Real{}.DialContext(ctx, "udp", netip.AddrPortFrom(to, anyPort).String())
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("find the route to %s: %w", to, err)
	}
	defer func() { _ = conn.Close() }() // nothing was written to it
	own, err := netip.ParseAddr(netx.IPOf(conn.LocalAddr().String()))
	for _, prefixes := range readSubnets() {
		for _, p := range prefixes {
			if p.Addr() == own {
				return p, nil
			}
		}
	}
	return netip.PrefixFrom(own, own.BitLen()), err
}

// HasAddress reports whether an interface of this host has an address.
func (m *Machine) HasAddress(addr netip.Addr) bool {
	for _, prefixes := range readSubnets() {
		if slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Addr() == addr.Unmap().WithZone("") }) {
			return true
		}
	}
	return false
}

// ResolveSymlinks follows the symbolic links in paths. Shared storage can hang, so it does this in a child process,
// which it starts through the same prober as the lock tests.
func (m *Machine) ResolveSymlinks(ctx context.Context, paths []string) (resolved map[string]string, err error) {
	if m.Locks == nil {
		return nil, errors.ErrUnsupported
	}
	err = m.Locks.run(ctx, "links", lockJob{Resolve: paths}, func(a peer.LockAnswer) { resolved = a.Resolved })
	return resolved, err
}
