package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// Files beside the local configuration.
const (
	caCertFile    = "ca.pem"
	caKeyFile     = "ca.key"
	hostCertFile  = "host.pem"
	hostKeyFile   = "host.key"
	gossipKeyFile = "gossip.key"
	passwordFile  = "helper.password"
	// joinKeyFile holds the host's key until it has joined. It outlives a failed join, because
	// a token that was presented with one key is refused with any other.
	joinKeyFile = "join.key"
	requestFile = "join.csr"
)

// layout is where one host's files are.
type layout struct{ config, dataDir string }

func (h *Host) layout() layout { return layout{h.Config, h.DataDir} }

func (l layout) file(name string) string { return filepath.Join(filepath.Dir(l.config), name) }
func (l layout) data(name string) string { return filepath.Join(l.dataDir, name) }

// hostFiles are the paths that a member can have outside its data directory, the
// configuration first.
func (l layout) hostFiles() []string {
	return []string{
		l.config, l.file(caCertFile), l.file(hostCertFile), l.file(hostKeyFile), l.file(gossipKeyFile), l.file(passwordFile),
		config.KnownPeersPath(l.config), config.LastDataDirPath(l.config), config.GuardCopyPath(l.config),
	}
}

// hostMaterial is the content of one host's files.
type hostMaterial struct {
	cluster string
	// peers are asked for the settings if the cache is lost.
	peers                                 []netip.AddrPort
	ca, cert, key, gossip, helperPassword []byte
}

// writeKeys writes all of the material but the configuration.
func (l layout) writeKeys(m hostMaterial) error {
	for _, f := range []struct {
		name string
		data []byte
		mode fs.FileMode
	}{
		{hostKeyFile, m.key, 0o600},
		{hostCertFile, m.cert, 0o644},
		{caCertFile, m.ca, 0o644},
		{gossipKeyFile, m.gossip, 0o600},
		{passwordFile, m.helperPassword, 0o600},
	} {
		if err := writeFile(l.file(f.name), f.data, f.mode); err != nil {
			return err
		}
	}
	return nil
}

// localConfig returns the text of the local configuration. A Go string literal is also a
// YAML string.
func (h *Host) localConfig(l layout, m hostMaterial) []byte {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("# What this host needs to start. The cluster's settings are in its ledger:")
	line("# see 'haven config show' and 'haven config set'.")
	line("cluster: %q", m.cluster)
	line("data_dir: %q", l.dataDir)
	line("gossip:\n  key_file: %q", l.file(gossipKeyFile))
	line("api:\n  ca_file: %q\n  cert_file: %q\n  key_file: %q", l.file(caCertFile), l.file(hostCertFile), l.file(hostKeyFile))
	if len(m.peers) > 0 && int(m.peers[0].Port()) != config.Default(config.ProfileNormal).API.Port {
		line("  port: %d", m.peers[0].Port())
	}
	line("helper:\n  cert_file: %q\n  key_file: %q", l.file(hostCertFile), l.file(hostKeyFile))
	if len(m.helperPassword) > 0 {
		line("  password_file: %q", l.file(passwordFile))
	}
	if h.LibvirtSocket != "" {
		line("libvirt:\n  socket: %q", h.LibvirtSocket)
	}
	if len(m.peers) > 0 {
		line("peers:")
	}
	for _, p := range m.peers {
		line("  - %q", p.Addr())
	}
	if len(h.Programs) > 0 {
		line("allowed_programs:")
	}
	for _, p := range h.Programs {
		line("  - %q", p)
	}
	return []byte(b.String())
}

// writeFile replaces a file atomically and durably.
func writeFile(path string, data []byte, mode fs.FileMode) error {
	chmod := func(f *os.File) error { return f.Chmod(mode) }
	if err := atomicfile.WriteWith(path, data, atomicfile.Options{TempPrefix: tempPrefix, Prepare: chmod}); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// exists also returns true if the path cannot be examined, so that it is not overwritten.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// tempPrefix begins the names of temporary files and directories.
const tempPrefix = ".haven-setup-"

// lock keeps other runs out, and removes the temporary files of one that was killed.
func (l layout) lock() (unlock func(), err error) {
	dir := filepath.Dir(l.config)
	err = errors.Join(os.MkdirAll(dir, 0o755), os.MkdirAll(l.dataDir, 0o700))
	if err == nil {
		err = errors.Join(syscall.Access(dir, writable), syscall.Access(l.dataDir, writable))
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("cannot write to %s and %s: run this as root", dir, l.dataDir)
	} else if err != nil {
		return nil, fmt.Errorf("cannot write to %s and %s: %w", dir, l.dataDir, err)
	}
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	unlock = func() {
		// A child process that is just being started has the descriptor too, and would keep the lock.
		_ = syscall.Flock(int(d.Fd()), syscall.LOCK_UN)
		_ = d.Close() // Nothing was written to it.
	}
	if err := syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		unlock()
		return nil, fmt.Errorf("another 'haven init', 'haven join' or 'haven reset' is running on this host: lock %s: %w", dir, err)
	}
	for _, parent := range []string{dir, l.dataDir} {
		entries, _ := os.ReadDir(parent) // Leftovers do no harm.
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), tempPrefix) {
				_ = os.RemoveAll(filepath.Join(parent, e.Name()))
			}
		}
	}
	return unlock, nil
}

const writable = 2 // W_OK of access(2)

// pendingFile is in the data directory from the first change of a run to its last.
const pendingFile = "setup-pending.json"

// pending is the record of a run that has not finished.
type pending struct {
	Command string `json:"command"` // init or join; empty while init has touched only the store
	Cluster string `json:"cluster"`
	// Store is the one that init creates, for a reset to delete.
	Store config.Store `json:"store,omitzero"`
}

// readPending returns the zero value if no run was interrupted.
func (l layout) readPending() (p pending, err error) {
	data, err := os.ReadFile(l.data(pendingFile))
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &p)
	}
	if err != nil {
		return p, fmt.Errorf("cannot read %s: %w", l.data(pendingFile), err)
	}
	return p, nil
}

func (l layout) writePending(p pending) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return writeFile(l.data(pendingFile), data, 0o600)
}

func (l layout) clearPending() error { return os.RemoveAll(l.data(pendingFile)) }

// clusterData lists what belongs to a cluster in the data directory. The record of the VMs
// that this host must not start, and the definitions that were set aside, outlive a cluster.
func (l layout) clusterData() ([]string, error) {
	entries, err := os.ReadDir(l.dataDir)
	var paths []string
	for _, e := range entries {
		kept := []string{bootGateFile, asideDir, "lost+found", pendingFile, removedFile}
		if !slices.Contains(kept, e.Name()) && !strings.HasPrefix(e.Name(), formerPrefix) {
			paths = append(paths, l.data(e.Name()))
		}
	}
	return paths, err
}

// refuseLeftovers returns an error if files that this run did not write are in its way.
func (l layout) refuseLeftovers(more ...string) error {
	found, err := l.clusterData()
	if err != nil {
		return err
	}
	found = append(found, slices.DeleteFunc(append(l.hostFiles(), more...), func(p string) bool { return !exists(p) })...)
	if len(found) > 0 {
		return fmt.Errorf("this host has files of an earlier installation, which are not overwritten: %s. Run 'haven reset', or move them away", strings.Join(found, ", "))
	}
	return nil
}

// erase removes what a run and the agent that it started have written.
func (l layout) erase() error {
	data, err := l.clusterData()
	for _, path := range append(l.hostFiles(), data...) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err = errors.Join(err, os.RemoveAll(l.data(removedFile))); err != nil {
		return err
	}
	return l.clearPending()
}
