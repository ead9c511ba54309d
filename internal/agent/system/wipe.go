package system

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
)

// WipeSecrets deletes the gossip key and every copy of the ledger, which holds the encrypted signer,
// from a host that was removed. The agent must have stopped. The error names each file that is left.
func WipeSecrets(cfg *config.Config) error {
	entries, err := os.ReadDir(cfg.DataDir)
	errs := []error{err, shred(pki.SignerFile(cfg.DataDir))}
	for _, e := range entries {
		if e.Name() == raftName || strings.HasPrefix(e.Name(), raftName+".") {
			errs = append(errs, os.RemoveAll(filepath.Join(cfg.DataDir, e.Name())))
		}
	}
	if !ownsGossipKey(cfg) {
		return errors.Join(append(errs, fmt.Errorf("%s was kept, because other hosts may use the same file", cfg.Gossip.KeyFile))...)
	}
	return errors.Join(append(errs, shred(cfg.Gossip.KeyFile))...)
}

// ownsGossipKey reports whether the key is in a directory of this host alone. A shared file may be the
// cluster's only copy, without which its stored secrets are lost.
func ownsGossipKey(cfg *config.Config) bool {
	dir := filepath.Dir(cfg.Gossip.KeyFile)
	return dir == "/etc/haven" || dir == filepath.Clean(cfg.DataDir) || cfg.API.KeyFile == filepath.Join(dir, "host.key")
}

// shred overwrites a small file and deletes it. It leaves the target of a link alone.
func shred(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); !info.Mode().IsRegular() || (ok && st.Nlink > 1) {
		return fmt.Errorf("%s was kept, because it is a link", path)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.Write(make([]byte, info.Size()))
		err = errors.Join(err, f.Sync(), f.Close())
	}
	return errors.Join(err, os.Remove(path))
}
