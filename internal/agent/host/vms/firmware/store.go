package firmware

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/haven-ha/haven/internal/hostinfo/firmwaresum"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// Identifier returns the identity of a path without hanging on it; see package fileid.
type Identifier interface {
	Identify(ctx context.Context, path string) (string, error)
}

// Store reads and writes firmware state on this host. It is safe for concurrent use on
// different VMs, and must not be copied.
type Store struct {
	// Files is asked about everything that is on shared storage.
	Files Identifier

	mounts func() (fileid.Mounts, error) // nil means this process's mount table
	recent recentPaths
}

func (s *Store) readMounts() (fileid.Mounts, error) {
	if s.mounts != nil {
		return s.mounts()
	}
	return fileid.ReadMounts()
}

// isSharedOrDevice reports whether a path is one that this process must not open: on shared
// storage, or a block device.
func (s *Store) isSharedOrDevice(path string) (bool, error) {
	if !filepath.IsAbs(path) {
		return false, errors.New("the path is not absolute")
	}
	mounts, err := s.readMounts()
	if err != nil {
		return false, err
	}
	if mounts.Remote(path) {
		return true, nil
	}
	info, err := os.Stat(path)
	return err == nil && info.Mode().Type() == fs.ModeDevice, nil
}

// identify returns the identity of an external part. It fails with fs.ErrNotExist also
// for a TPM directory that holds no state.
func (s *Store) identify(ctx context.Context, p part) (string, error) {
	id, err := s.Files.Identify(ctx, p.Path)
	if err != nil || p.Kind != kindTPM {
		return id, err
	}
	for _, name := range permanentFiles() {
		// Only ErrNotExist shows that the state is missing. Other errors are expected if the path is a single state
		// file, or if root_squash denies access to the directory.
		if _, err = s.Files.Identify(ctx, filepath.Join(p.Path, name)); !errors.Is(err, fs.ErrNotExist) {
			return id, nil
		}
	}
	return "", err
}

// Present reports whether all parts exist on this host and are valid.
func (s *Store) Present(ctx context.Context, l Location) bool {
	for _, p := range l.parts() {
		external, err := s.isSharedOrDevice(p.Path)
		if external {
			_, err = s.identify(ctx, p)
		} else if err == nil {
			_, err = readSettled(ctx, p)
		}
		if err != nil {
			return false
		}
	}
	return true
}

// permanentFiles are the files in swtpm's directory that are copied.
func permanentFiles() []string { return firmwaresum.TPMFiles() }

// resolve follows the symbolic links of a local path, as far as it exists, and refuses a
// place where firmware state does not belong.
func resolve(path string) (string, error) {
	path = filepath.Clean(path)
	rest := ""
	for {
		target, err := filepath.EvalSymlinks(path)
		if err == nil {
			path = filepath.Join(target, rest)
			break
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		if _, err := os.Lstat(path); err == nil {
			return "", fmt.Errorf("the symbolic link %s is dangling; mount its storage or remove it", path)
		}
		path, rest = filepath.Dir(path), filepath.Join(filepath.Base(path), rest)
	}
	top, below, _ := strings.Cut(path[1:], "/")
	switch top {
	case "bin", "boot", "dev", "etc", "lib", "lib64", "proc", "sbin", "sys", "usr":
		if !strings.HasPrefix(path, "/etc/libvirt/qemu/nvram/") {
			below = ""
		}
	}
	if below == "" {
		return "", fmt.Errorf("%s is in a system directory; keep it under /var/lib/libvirt or on shared storage", path)
	}
	return path, nil
}
