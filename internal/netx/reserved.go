package netx

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// The ports that Linux's own RPC clients use. The range leaves out those of BMCs, 623 and 664.
const (
	FirstReservedPort = 665
	LastReservedPort  = 1023
)

// DialReserved opens a TCP connection from a port below 1024, which some NFS servers
// require. It uses any port if it lacks the privilege or none is free. The kernel
// stops retransmitting data after giveUp, even while this process is stopped.
func (Real) DialReserved(ctx context.Context, to netip.AddrPort, giveUp time.Duration) (net.Conn, error) {
	d := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error { return setUserTimeout(raw, giveUp) }}
	// The order is random because the server or a firewall may still remember the last connection.
	for _, offset := range rand.Perm(LastReservedPort - FirstReservedPort + 1) {
		d.LocalAddr = &net.TCPAddr{Port: FirstReservedPort + offset}
		conn, err := d.DialContext(ctx, "tcp", to.String())
		if errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EPERM) {
			break
		}
		if !errors.Is(err, syscall.EADDRINUSE) && !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return conn, err
		}
	}
	d.LocalAddr = nil
	return d.DialContext(ctx, "tcp", to.String())
}
