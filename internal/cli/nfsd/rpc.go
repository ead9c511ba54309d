package nfsd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/oncrpc"
)

// This file makes RPC calls over loopback UDP.

// listenReserved opens a loopback socket on a port below 1024. lockd accepts
// statd's callback only from such a port.
func listenReserved(stack netx.Stack) (net.PacketConn, error) {
	for port := uint16(netx.LastReservedPort); port >= netx.FirstReservedPort; port-- {
		conn, err := stack.ListenPacket("udp", netip.AddrPortFrom(loopback(), port).String())
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("open a reserved port, which needs root: %w", err)
		}
		return conn, nil
	}
	return nil, errors.New("all reserved UDP ports are in use")
}

// getPort asks rpcbind for the UDP port of a program.
func getPort(ctx context.Context, conn net.PacketConn, rpcbind netip.AddrPort, program, version uint32) (uint16, error) {
	const portmapProgram, portmapVersion, getPortProcedure = 100000, 2, 3
	result, err := call(ctx, conn, rpcbind, portmapProgram, portmapVersion, getPortProcedure, oncrpc.Words(program, version, syscall.IPPROTO_UDP, 0))
	if err != nil {
		return 0, err
	}
	if len(result) < 4 || binary.BigEndian.Uint32(result) == 0 {
		return 0, errors.New("the program is not registered")
	}
	return uint16(binary.BigEndian.Uint32(result)), nil
}

// call makes one call without credentials and returns the encoded result.
func call(ctx context.Context, conn net.PacketConn, to netip.AddrPort, program, version, procedure uint32, args []byte) ([]byte, error) {
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })() // fails only if closed
	header := oncrpc.Call{XID: rand.Uint32(), Program: program, Version: version, Procedure: procedure}
	if _, err := conn.WriteTo(header.Encode(args), net.UDPAddrFromAddrPort(to)); err != nil {
		return nil, err
	}
	buf := make([]byte, 1024)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return nil, fmt.Errorf("no reply from %s: %w", to, err)
		}
		if from.String() == to.String() && n >= 4 && binary.BigEndian.Uint32(buf) == header.XID {
			return header.Result(buf[:n])
		}
	}
}
