package localnet

import (
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// PathMTU returns the size of the largest packet that the kernel would send to another machine's address, or 0
// if that is unknown. It sends nothing.
func PathMTU(to netip.Addr) (mtu int) {
	const anyPort = 9
	if to.IsLoopback() {
		return 0
	}
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, anyPort)))
	if err != nil {
		return 0
	}
	defer func() { _ = conn.Close() }() // It was never used.
	level, option := unix.IPPROTO_IP, unix.IP_MTU
	if to.Unmap().Is6() {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU
	}
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { mtu, _ = unix.GetsockoptInt(int(fd), level, option) })
	}
	return max(mtu, 0)
}
