package nfsd

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// verifyCaches checks that the kernel has no cached answer of rpc.mountd that lets
// addr write to one of the paths.
func (s Server) verifyCaches(addr netip.Addr, denied []export) error {
	domains, err := os.ReadFile(filepath.Join(s.Proc, "net/rpc/auth.unix.ip/content"))
	if err != nil {
		return fmt.Errorf("read the kernel's client cache: %w", err)
	}
	domain := ""
	for line := range strings.Lines(string(domains)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "nfsd" {
			if a, err := netip.ParseAddr(f[1]); err == nil && canonical(a) == addr {
				domain = f[2]
			}
		}
	}
	text, err := os.ReadFile(filepath.Join(s.Proc, "net/rpc/nfsd.export/content"))
	if err != nil {
		return fmt.Errorf("read the kernel's export cache: %w", err)
	}
	cached, err := parseExports(string(text))
	if err != nil {
		return fmt.Errorf("read the kernel's export cache: %w", err)
	}
	for _, e := range cached {
		if e.client == domain && e.hasOption("rw") && hasPath(denied, e.path) {
			return fmt.Errorf("the kernel still lets %s write to %s", addr, e.directory())
		}
	}
	return nil
}

// connected reports whether one of the addresses has a TCP connection to the NFS
// port. An NFSv3 client without locks leaves no other trace.
func (s Server) connected(addrs []netip.Addr) bool {
	const nfsPort, established = ":0801", "01"
	for _, table := range []string{"net/tcp", "net/tcp6"} {
		text, _ := os.ReadFile(filepath.Join(s.Proc, table)) // tcp6 is missing without IPv6
		for line := range strings.Lines(string(text)) {
			f := strings.Fields(line)
			if len(f) > 3 && strings.HasSuffix(f[1], nfsPort) && f[3] == established && slices.Contains(addrs, socketAddress(f[2])) {
				return true
			}
		}
	}
	return false
}

// socketAddress parses ADDRESS:PORT of /proc/net/tcp, where the address is a
// series of 32-bit words in the machine's byte order.
func socketAddress(text string) netip.Addr {
	digits, _, _ := strings.Cut(text, ":")
	var raw []byte
	for ; len(digits) >= 8; digits = digits[8:] {
		word, err := strconv.ParseUint(digits[:8], 16, 32)
		if err != nil {
			return netip.Addr{}
		}
		raw = binary.NativeEndian.AppendUint32(raw, uint32(word))
	}
	addr, _ := netip.AddrFromSlice(raw)
	return canonical(addr)
}
