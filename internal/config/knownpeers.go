package config

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxKnownPeers bounds the addresses that a host remembers outside its data directory.
const maxKnownPeers = 8

// KnownPeersPath returns the file, beside a configuration file, in which the agent keeps the
// addresses of some members. They lead a host that has lost its data directory back to its cluster.
func KnownPeersPath(configFile string) string {
	return filepath.Join(filepath.Dir(configFile), "known-peers")
}

// SaveKnownPeers writes the addresses of the first hosts in s to the file at KnownPeersPath.
func SaveKnownPeers(configFile string, s Settings) error {
	var text strings.Builder
	hosts := s.Hosts()
	for _, id := range hosts[:min(len(hosts), maxKnownPeers)] {
		text.WriteString(s[HostKey(id, "address")] + "\n")
	}
	path := KnownPeersPath(configFile)
	if old, err := readFile(path); err == nil && string(old) == text.String() {
		return nil
	}
	if err := replaceFile(path, []byte(text.String())); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// AllPeers returns the addresses in peers, followed by the others that SaveKnownPeers has saved.
func (c *Config) AllPeers() []netip.Addr {
	all := slices.Clone(c.Peers)
	data, _ := os.ReadFile(KnownPeersPath(c.File())) // The file is optional.
	for line := range strings.FieldsSeq(string(data)) {
		if addr, err := netip.ParseAddr(line); err == nil && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}
