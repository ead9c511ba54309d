package localnet

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// tcpListen is TCP_LISTEN as the kernel's socket tables show it.
const tcpListen = "0A"

// Listens reports whether a socket waits on one of the ports at one of the addresses. proc is /proc,
// and transport is "tcp" or "udp". The tables do not show IPV6_V6ONLY, so "::" counts for IPv4 too.
func Listens(proc, transport string, addresses []netip.Addr, ports []string) (bool, error) {
	for _, table := range []string{transport, transport + "6"} {
		text, err := os.ReadFile(filepath.Join(proc, "net", table))
		if err != nil && (table == transport || !errors.Is(err, fs.ErrNotExist)) { // IPv6 may be disabled.
			return false, err
		}
		for line := range strings.Lines(string(text)) {
			fields := strings.Fields(line)
			if len(fields) < 4 || (transport == "tcp" && fields[3] != tcpListen) {
				continue
			}
			bound, port := parseSocket(fields[1])
			serves := func(a netip.Addr) bool { return a == bound || (bound.IsUnspecified() && (bound.Is6() || a.Is4())) }
			if slices.Contains(ports, port) && slices.ContainsFunc(addresses, serves) {
				return true, nil
			}
		}
	}
	return false, nil
}

// parseSocket reads ADDRESS:PORT in hexadecimal, where the address consists of 32-bit words in the
// host's byte order. It returns the port in decimal, and an invalid address for any other text.
func parseSocket(text string) (netip.Addr, string) {
	address, portText, _ := strings.Cut(text, ":")
	raw, err := hex.DecodeString(address)
	port, portErr := strconv.ParseUint(portText, 16, 16)
	if err != nil || portErr != nil || len(raw)%4 != 0 {
		return netip.Addr{}, ""
	}
	for word := range slices.Chunk(raw, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	addr, _ := netip.AddrFromSlice(raw)
	return addr.Unmap(), strconv.FormatUint(port, 10)
}

// IsStaleSocket reports whether path exists, but no Unix socket is bound to it. It connects a datagram
// socket, which the kernel rejects for its type before a stream server is involved. Unlike
// /proc/net/unix, this also finds servers in containers. path must be on a local file system.
func IsStaleSocket(path string) bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(fd) }()
	return errors.Is(unix.Connect(fd, &unix.SockaddrUnix{Name: path}), unix.ECONNREFUSED)
}
