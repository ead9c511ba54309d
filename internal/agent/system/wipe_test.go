package system

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
)

func TestWipeDeletesOnlyThisHostsSecrets(t *testing.T) {
	for key, wiped := range map[string]bool{"etc/gossip.key": true, "shared/gossip.key": false, "etc/link.key": false} {
		t.Run(key, func(t *testing.T) {
			t.Chdir(t.TempDir())
			gone := map[string]bool{
				"etc/gossip.key": wiped, "data/raft/raft.db": true, "data/raft.replaced-1/raft.db": true, pki.SignerFile("data"): true,
				"shared/gossip.key": false, "etc/ca.key": false, "data/taken-over.json": false, "data/set-aside/db.xml": false,
			}
			for path := range gone {
				if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("content"), 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Symlink("../shared/gossip.key", "etc/link.key"); err != nil {
				t.Fatal(err)
			}
			cfg := &config.Config{DataDir: "data"}
			cfg.Gossip.KeyFile, cfg.API.KeyFile = key, "etc/host.key"
			if err := WipeSecrets(cfg); wiped != (err == nil) || err != nil && !strings.Contains(err.Error(), key) {
				t.Errorf("error: %v", err)
			}
			for path, want := range gone {
				if data, err := os.ReadFile(path); want != errors.Is(err, os.ErrNotExist) || !want && string(data) != "content" {
					t.Errorf("%s: %q, %v; want deleted: %t", path, data, err, want)
				}
			}
		})
	}
}
