// Package netx is the interface through which the agent's own code uses the network.
// Production uses Real, and the simulator a simulated machine.
package netx

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// Stack opens sockets on one machine.
type Stack interface {
	// Listen opens a stream listener. The network is "tcp"; the address is
	// host:port with a literal IP address or an empty host.
	Listen(network, addr string) (net.Listener, error)
	// ListenPacket opens a datagram socket. The network is "udp".
	ListenPacket(network, addr string) (net.PacketConn, error)
	// DialContext connects a stream; it gives up when the context ends.
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// Real is the operating system's network.
type Real struct{}

// Listen opens a TCP listener.
func (Real) Listen(network, addr string) (net.Listener, error) { return net.Listen(network, addr) }

// ListenPacket opens a UDP socket.
func (Real) ListenPacket(network, addr string) (net.PacketConn, error) {
	return net.ListenPacket(network, addr)
}

// DialContext opens a TCP connection. Only one for a long transfer uses packets of the full MTU; see WithBulk.
func (Real) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	var d net.Dialer
	if !IsBulk(ctx) {
		d.Control = useSmallSegments
	}
	return d.DialContext(ctx, network, addr)
}

// UDPAddr parses a literal ip:port. Names are not resolved: DNS is one more
// thing that can hang, so addresses in Haven are literals.
func UDPAddr(addr string) (*net.UDPAddr, error) {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, fmt.Errorf("parse address %q: %w", addr, err)
	}
	return net.UDPAddrFromAddrPort(ap), nil
}

// AddrPort parses a literal IP address with an optional port, which defaults to usual.
func AddrPort(s string, usual uint16) (netip.AddrPort, error) {
	if ap, err := netip.ParseAddrPort(s); err == nil {
		if ap.Port() == 0 {
			return netip.AddrPort{}, fmt.Errorf("address %q: port 0", s)
		}
		return ap, nil
	}
	a, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"))
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("address %q must be an IP address, with or without a port", s)
	}
	return netip.AddrPortFrom(a, usual), nil
}

// IPOf returns the IP address of a peer's ip:port, as a key for limits per client. It returns any
// other string unchanged.
func IPOf(remote string) string {
	at, err := netip.ParseAddrPort(remote)
	if err != nil {
		return remote
	}
	return at.Addr().Unmap().String()
}
