package localnet

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// tcpEstablished is TCP_ESTABLISHED as the kernel's socket tables show it.
const tcpEstablished = "01"

// Peers returns the sorted addresses to whose TCP port a process is connected. process is its directory in /proc. It
// reads the links to the descriptors but follows none, because that could wait for NFS. What cannot be read is left out.
func Peers(process, port string) (peers []netip.Addr) {
	open := map[string]bool{}
	descriptors, _ := os.ReadDir(filepath.Join(process, "fd"))
	for _, fd := range descriptors {
		file, _ := os.Readlink(filepath.Join(process, "fd", fd.Name()))
		open[file] = true
	}
	for _, table := range []string{"tcp", "tcp6"} {
		text, _ := os.ReadFile(filepath.Join(process, "net", table))
		for line := range strings.Lines(string(text)) {
			fields := strings.Fields(line)
			if len(fields) < 10 || fields[3] != tcpEstablished || !open["socket:["+fields[9]+"]"] {
				continue
			}
			if peer, peerPort := parseSocket(fields[2]); peerPort == port {
				peers = append(peers, peer)
			}
		}
	}
	slices.SortFunc(peers, netip.Addr.Compare)
	return slices.Compact(peers)
}
