package ceph

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Drain is for the host that was cut off, after it has stopped its stale copies. It fails while
// the kernel still holds data that an ended process sent from one of the host's addresses. If the
// storage network is down, that may be a QEMU's last writes, which an OSD would accept once the
// host is let back in. The kernel gives such a connection up within a few minutes.
func (d *Driver) Drain(context.Context) error {
	for _, name := range []string{"tcp", "tcp6"} {
		table, err := os.ReadFile("/proc/net/" + name)
		if name == "tcp6" && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = checkDrained(string(table), d.cfg.Addresses)
		}
		if err != nil {
			return fmt.Errorf("check for writes on their way to Ceph: %w", err)
		}
	}
	return nil
}

// checkDrained reads the kernel's table of TCP sockets. It does not go by port, because OSDs
// may use any.
func checkDrained(table string, addresses []netip.Addr) error {
	_, table, _ = strings.Cut(table, "\n")
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) < 10 {
			return fmt.Errorf("unexpected socket %q", line)
		}
		sendQueue, _, _ := strings.Cut(f[4], ":")
		queued, queueErr := strconv.ParseUint(sendQueue, 16, 64)
		local, localErr := socketAddress(f[1])
		remote, remoteErr := socketAddress(f[2])
		if err := errors.Join(queueErr, localErr, remoteErr); err != nil {
			return fmt.Errorf("unexpected socket %q: %w", line, err)
		}
		// A socket without an inode has no process, and its FIN counts as one byte.
		if f[9] == "0" && queued > 1 && slices.Contains(addresses, local) {
			return fmt.Errorf("a closed connection to %s still has %d bytes to send; repair the network, or wait until it times out", remote, queued-1)
		}
	}
	return nil
}

// socketAddress parses ADDRESS:PORT, where the address is made of 32-bit words in the host's byte order.
func socketAddress(text string) (netip.Addr, error) {
	digits, _, _ := strings.Cut(text, ":")
	b, err := hex.DecodeString(digits)
	if err != nil || (len(b) != 4 && len(b) != 16) {
		return netip.Addr{}, fmt.Errorf("%q is not an address", text)
	}
	for word := range slices.Chunk(b, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	a, _ := netip.AddrFromSlice(b)
	return a.Unmap(), nil
}
