package netx

import "syscall"

// smallSegment fits every path: with its headers it is below IPv6's minimum MTU of 1280 bytes.
const smallSegment = 1200

// useSmallSegments limits the segments of a TCP connection in both directions. The connection then works on a path
// that silently drops large packets, such as a switch port without jumbo frames.
func useSmallSegments(network, _ string, raw syscall.RawConn) error {
	if network != "tcp4" && network != "tcp6" {
		return nil
	}
	return raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, smallSegment) // A sound path works without it.
	})
}
