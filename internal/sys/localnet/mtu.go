package localnet

import (
	"context"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/netx"
)

// PathMTU returns the size of the largest packet that the kernel would send to another machine's address, or 0
// if that is unknown. It sends nothing.
func PathMTU(to netip.Addr) (mtu int) {
	const anyPort = 9
	if to.IsLoopback() {
		return 0
	}
	conn, err := netx.Real{}.DialContext(context.Background(), "udp", netip.AddrPortFrom(to, anyPort).String())
	if err != nil {
		return 0
	}
	defer func() { _ = conn.Close() }() // It was never used.
	level, option := unix.IPPROTO_IP, unix.IP_MTU
	if to.Unmap().Is6() {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { mtu, _ = unix.GetsockoptInt(int(fd), level, option) })
	}
	return max(mtu, 0)
}
