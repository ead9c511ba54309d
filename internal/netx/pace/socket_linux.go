package pace

import (
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

type socket struct{ raw syscall.RawConn }

// queueOf finds the socket below TLS and other wrappers. It returns nil if there is none.
func queueOf(c net.Conn) sendQueue {
	switch c := c.(type) {
	case syscall.Conn:
		if raw, err := c.SyscallConn(); err == nil {
			return socket{raw}
		}
	case interface{ NetConn() net.Conn }:
		return queueOf(c.NetConn())
	}
	return nil
}

func (s socket) unacknowledged() (n int, err error) {
	closed := s.raw.Control(func(fd uintptr) { n, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	return n, errors.Join(closed, err)
}
