package system

import (
	"bytes"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/config"
)

// The printed token is the one that a running agent with the same gossip key expects.
func TestPrintedKdumpTokenMatchesTheAgents(t *testing.T) {
	dir, key := t.TempDir(), bytes.Repeat([]byte("0123456789abcdef"), 2)
	cfg := config.Default(config.ProfileNormal)
	cfg.Cluster, cfg.Gossip.KeyFile = "c", filepath.Join(dir, "key")
	r := Real{Config: cfg, Host: "a", BootIDFile: filepath.Join(dir, "boot")}
	agent := selffence.New(selffence.Deps{Config: config.NewLive(cfg), GossipKeys: []cluster.Key{key}})
	if err := errors.Join(agent.Open(), os.WriteFile(r.BootIDFile, []byte("b1\n"), 0o600),
		os.WriteFile(cfg.Gossip.KeyFile, []byte(base64.StdEncoding.EncodeToString(key)+"\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if got, err := r.KdumpToken(); err != nil || got != kdump.Token(agent.SealKeys()[0], "a", "b1") {
		t.Errorf("got %q, %v", got, err)
	}
}
