// Package icmp pings addresses and finds this host's gateways, to find out whether the host is cut off
// from its network. Linux only.
package icmp

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
)

// Pinger sends ICMP echo requests. The zero value is ready.
type Pinger struct{}

const (
	echoRequest4, echoReply4 = 8, 0
	echoRequest6, echoReply6 = 128, 129
	headerLen                = 8
	nonceLen                 = 8
)

// Ping sends an echo request and waits for the reply. The context must have a deadline. It returns Yes
// if addr answered, No if it did not or is unreachable, and Unknown if the ping was not permitted or
// failed locally. The string explains the result.
func (Pinger) Ping(ctx context.Context, addr netip.Addr) (haven.Tri, string) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return haven.Unknown, "no time limit was given"
	}
	addr = addr.Unmap()
	conn, raw, err := open(addr)
	if err != nil {
		return outcome(err), err.Error()
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // This interrupts a read.
	defer stop()
	if err := conn.SetDeadline(deadline); err != nil {
		return haven.Unknown, err.Error()
	}
	var key [2 + nonceLen]byte // the ICMP ID, and a nonce that identifies the reply
	_, _ = rand.Read(key[:])   // It never fails.
	begun := time.Now()
	if _, err := conn.Write(request(addr, key)); err != nil {
		return outcome(err), err.Error()
	}
	for buf := make([]byte, 1500); ; {
		n, err := conn.Read(buf)
		switch {
		case err == nil && isReply(addr, raw, buf[:n], key):
			return haven.Yes, fmt.Sprintf("answered after %s", time.Since(begun).Round(10*time.Microsecond))
		case err != nil && ctx.Err() != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded):
			return haven.Unknown, "not waited for"
		case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, net.ErrClosed):
			return haven.No, fmt.Sprintf("no answer within %s", time.Since(begun).Round(time.Millisecond))
		case err != nil:
			return outcome(err), err.Error()
		}
	}
}

// outcome returns No for an error that shows the address to be unreachable, and Unknown for a local
// failure (P5).
func outcome(err error) haven.Tri {
	for _, cut := range []error{syscall.ENETUNREACH, syscall.EHOSTUNREACH, syscall.ENETDOWN, syscall.EHOSTDOWN, syscall.ECONNREFUSED} {
		if errors.Is(err, cut) {
			return haven.No
		}
	}
	return haven.Unknown
}

// open makes a socket that is connected to addr: an unprivileged one where
// net.ipv4.ping_group_range allows it, else a raw one, which needs CAP_NET_RAW.
func open(addr netip.Addr) (conn net.Conn, raw bool, err error) {
	if conn, err = socket(addr, syscall.SOCK_DGRAM); err == nil || !forbidden(err) {
		return conn, false, err
	}
	conn, rawErr := socket(addr, syscall.SOCK_RAW)
	if rawErr != nil && forbidden(rawErr) {
		rawErr = fmt.Errorf("pings are not allowed: %w, and net.ipv4.ping_group_range does not include this group", rawErr)
	}
	return conn, true, rawErr
}

func forbidden(err error) bool {
	return errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EPROTONOSUPPORT)
}

func socket(addr netip.Addr, kind int) (net.Conn, error) {
	family, proto := syscall.AF_INET, syscall.IPPROTO_ICMP
	var to syscall.Sockaddr = &syscall.SockaddrInet4{Addr: ipv4Bytes(addr)}
	if addr.Is6() {
		family, proto = syscall.AF_INET6, syscall.IPPROTO_ICMPV6
		to6 := &syscall.SockaddrInet6{Addr: addr.As16()}
		if zone := addr.Zone(); zone != "" {
			dev, err := net.InterfaceByName(zone)
			if err != nil {
				return nil, fmt.Errorf("find the link of %s: %w", addr, err)
			}
			to6.ZoneId = uint32(dev.Index)
		}
		to = to6
	}
	fd, err := syscall.Socket(family, kind|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, proto)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	file := os.NewFile(uintptr(fd), "icmp")
	defer func() { _ = file.Close() }() // The connection has a copy.
	if err := syscall.Connect(fd, to); err != nil {
		return nil, os.NewSyscallError("connect", err)
	}
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, fmt.Errorf("use ICMP socket: %w", err)
	}
	return conn, nil
}

// ipv4Bytes returns the bytes of an IPv4 address, or zeros for any other.
func ipv4Bytes(addr netip.Addr) [4]byte {
	if !addr.Is4() {
		return [4]byte{}
	}
	return addr.As4()
}

// request builds an echo request. On an unprivileged socket the kernel replaces the ID, so replies are
// matched by the nonce.
func request(addr netip.Addr, key [2 + nonceLen]byte) []byte {
	b := make([]byte, headerLen, headerLen+nonceLen)
	b[0] = echoRequest4
	if addr.Is6() {
		b[0] = echoRequest6 // The kernel computes the checksum, which also covers the addresses.
	}
	copy(b[4:6], key[:2])
	b[7] = 1
	b = append(b, key[2:]...)
	if addr.Is4() {
		binary.BigEndian.PutUint16(b[2:4], checksum(b))
	}
	return b
}

// checksum is the internet checksum (RFC 1071).
func checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	if len(b)%2 == 1 {
		sum += uint32(b[len(b)-1]) << 8
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

func isReply(addr netip.Addr, raw bool, b []byte, key [2 + nonceLen]byte) bool {
	want := byte(echoReply6)
	if addr.Is4() {
		want = echoReply4
		if raw { // It comes with the IPv4 header.
			if len(b) < 20 || b[0]>>4 != 4 {
				return false
			}
			header := int(b[0]&15) * 4
			if header < 20 || len(b) < header {
				return false
			}
			b = b[header:]
		}
	}
	return len(b) == headerLen+nonceLen && b[0] == want && b[1] == 0 && string(b[headerLen:]) == string(key[2:])
}
