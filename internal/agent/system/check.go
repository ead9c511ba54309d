package system

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
)

// Start builds an agent on this host. The returned function closes what it opened, after the agent
// has stopped.
func (r Real) Start() (*agent.Agent, func(), error) { return r.start(func(*agent.Deps) {}) }

func (r Real) start(adjust func(*agent.Deps)) (*agent.Agent, func(), error) {
	deps, closeParts, err := r.Open()
	if err != nil {
		return nil, nil, err
	}
	adjust(&deps)
	a, err := newOrError(deps)
	if err != nil {
		closeParts()
		return nil, nil, err
	}
	return a, closeParts, nil
}

const damagedAdvice = "if the other hosts have a quorum, move the whole data directory away and start again"

// newOrError calls agent.New. Raft and its database panic when their files are inconsistent; that
// becomes an error.
func newOrError(d agent.Deps) (a *agent.Agent, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			d.Log.Debug("start-up stopped", "stack", string(debug.Stack()))
			a, err = nil, fmt.Errorf("load the state in %s: %v; it may be damaged: %s", d.Config.DataDir, cause, damagedAdvice)
		}
	}()
	return agent.New(d)
}

// Check reports what would keep the agent from starting, except a port that is in use. It
// runs the real start-up on a temporary copy of the data directory and without a network,
// so it changes nothing and does not disturb an agent that runs.
func (r Real) Check() error {
	cfg := r.Config
	if err := checkDataDir(cfg.DataDir); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "haven-check-")
	if err != nil {
		return fmt.Errorf("make a temporary directory for the check (TMPDIR names another place): %w", err)
	}
	defer func() { _ = os.RemoveAll(scratch) }() // A leftover directory is no reason to fail the check.
	if err := copyState(cfg.DataDir, scratch); err != nil {
		return fmt.Errorf("copy the data directory for the check: %w", err)
	}
	trial := *cfg
	trial.DataDir, trial.API.Socket = scratch, ""
	r.Config = &trial
	a, closeParts, err := r.start(func(d *agent.Deps) { d.Net, d.Watchdog = netx.Offline{}, nil })
	if err == nil {
		err = a.Close()
		closeParts()
	}
	if err != nil {
		err = errors.New(strings.ReplaceAll(err.Error(), scratch, cfg.DataDir))
	}
	return errors.Join(err, checkSocket(cfg.API.Socket, cfg.Hosts[r.Host].Role))
}

// checkConfigFile repeats the part of a start that reads the configuration file, and the certificates
// and keys that it names. Unlike Check, it is cheap and writes nothing.
func (r Real) checkConfigFile() error {
	cfg, err := config.Load(r.Config.File(), r.ConfigOptions...)
	switch {
	case errors.Is(err, config.ErrNoSettings):
		return nil // A start fetches them from the other hosts.
	case err != nil:
		return err
	}
	if _, err := cfg.FindHost(string(r.Host)); err != nil {
		return err
	}
	if err := cfg.NeedsCredentials(); err != nil {
		return err
	}
	r.Config, r.Log = cfg, slog.New(slog.DiscardHandler)
	return r.loadKeys(&agent.Deps{})
}

// copyState copies the files that the agent reads at start-up. If an agent is running, its Raft log is
// left out: a copy would be inconsistent, and that agent has already shown that the log loads.
func copyState(from, to string) error {
	for _, name := range []string{identityName, ordersName, vms.AutostartFileName, config.CachePath("")} {
		data, err := os.ReadFile(filepath.Join(from, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, name), data, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	raft := filepath.Join(from, raftName)
	if _, err := os.Stat(raft); errors.Is(err, fs.ErrNotExist) || isLocked(filepath.Join(from, lockName)) {
		return nil
	}
	return os.CopyFS(filepath.Join(to, raftName), os.DirFS(raft))
}

// isLocked reports whether a process holds an flock on the file. It reads /proc/locks, because taking the
// lock, however briefly, could make an agent fail that starts at that moment. Only the inode is compared:
// on Btrfs, /proc/locks names a different device than stat does.
func isLocked(path string) bool {
	var st unix.Stat_t
	table, err := os.ReadFile("/proc/locks")
	if err != nil || unix.Stat(path, &st) != nil {
		return false
	}
	for line := range strings.Lines(string(table)) {
		if strings.Contains(line, " FLOCK ") && strings.Contains(line, fmt.Sprintf(":%d ", st.Ino)) {
			return true
		}
	}
	return false
}

// The free space and inodes that the agent's first start needs in its data directory, with a margin.
const (
	startBytes  = 256 << 10
	startInodes = 16
)

// checkDataDir finds out, without writing, whether a start could write to the directory.
func checkDataDir(dir string) error {
	existing, err := checkDir(dir)
	if err != nil {
		return fmt.Errorf("data directory %s: %w", dir, err)
	}
	for _, name := range []string{lockName, filepath.Join(raftName, "log.db")} {
		if err := checkFile(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("data directory %s: %w", dir, err)
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs(existing, &st); err != nil {
		return fmt.Errorf("data directory %s: %w", dir, err)
	}
	free := st.Bavail
	if os.Geteuid() == 0 {
		free = st.Bfree
	}
	switch bytes := free * uint64(st.Bsize); {
	case st.Blocks > 0 && bytes < startBytes:
		return fmt.Errorf("data directory %s: %w (%d KiB are free); free some space", dir, unix.ENOSPC, bytes>>10)
	case st.Files > 0 && st.Ffree < startInodes:
		return fmt.Errorf("data directory %s: %w (%d inodes are free); remove some files", dir, unix.ENOSPC, st.Ffree)
	}
	return nil
}

// checkDir reports whether a directory can be written to or created. It returns the
// directory itself, or its nearest ancestor that exists.
func checkDir(dir string) (existing string, err error) {
	for {
		if _, err = os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		dir = filepath.Dir(dir)
	}
	info, err := os.Stat(dir)
	switch {
	case err != nil:
		return "", err
	case !info.IsDir():
		return "", fmt.Errorf("%s: %w", dir, unix.ENOTDIR)
	}
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return "", fmt.Errorf("cannot write to %s: %w", dir, err)
	}
	return dir, nil
}

// checkFile reports whether a file that exists could be opened for writing.
func checkFile(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.IsDir():
		return fmt.Errorf("%s: %w", path, unix.EISDIR)
	}
	if err := unix.Access(path, unix.R_OK|unix.W_OK); err != nil {
		return fmt.Errorf("cannot write to %s: %w", path, err)
	}
	return nil
}

// checkSocket reports whether the local socket, and those for migrations, could be made.
func checkSocket(path string, role haven.Role) error {
	_, err := checkDir(filepath.Dir(path))
	if err == nil {
		_, err = staleSocket(path)
	}
	if err == nil && role != haven.RoleWitness {
		_, err = checkDir(filepath.Join(filepath.Dir(path), migrateName))
	}
	if err != nil {
		return fmt.Errorf("local socket %s: %w", path, err)
	}
	return nil
}
