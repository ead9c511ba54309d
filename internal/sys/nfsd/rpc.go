package nfsd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/netx"
)

// This file has the little of ONC RPC (RFC 5531) that two calls over loopback UDP need.

// listenReserved opens a loopback socket on a port below 1024. lockd accepts
// statd's callback only from such a port.
func listenReserved(stack netx.Stack) (net.PacketConn, error) {
	for port := uint16(1023); port >= 665; port-- {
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
	result, err := call(ctx, conn, rpcbind, portmapProgram, portmapVersion, getPortProcedure, xdrWords(program, version, syscall.IPPROTO_UDP, 0))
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
	const messageCall, rpcVersion = 0, 2
	xid := rand.Uint32()
	header := xdrWords(xid, messageCall, rpcVersion, program, version, procedure, 0, 0, 0, 0)
	if _, err := conn.WriteTo(append(header, args...), net.UDPAddrFromAddrPort(to)); err != nil {
		return nil, err
	}
	buf := make([]byte, 1024)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return nil, fmt.Errorf("no reply from %s: %w", to, err)
		}
		if from.String() == to.String() && n >= 4 && binary.BigEndian.Uint32(buf) == xid {
			return replyResult(buf[4:n])
		}
	}
}

// replyResult checks a reply, given without its transaction ID.
func replyResult(reply []byte) ([]byte, error) {
	// A reply, accepted, with an empty verifier; then the status.
	rest, accepted := bytes.CutPrefix(reply, xdrWords(1, 0, 0, 0))
	if !accepted || len(rest) < 4 {
		return nil, errors.New("the call was rejected")
	}
	if status := binary.BigEndian.Uint32(rest); status != 0 {
		return nil, fmt.Errorf("the call failed with RPC status %d", status)
	}
	return rest[4:], nil
}

func xdrWords(words ...uint32) []byte {
	var b []byte
	for _, w := range words {
		b = binary.BigEndian.AppendUint32(b, w)
	}
	return b
}

func xdrString(s string) []byte {
	return slices.Concat(xdrWords(uint32(len(s))), []byte(s), make([]byte, -len(s)&3))
}
