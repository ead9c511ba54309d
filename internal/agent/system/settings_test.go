package system

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/config"
)

// The file of 'haven init' has no peers.
func TestFirstHostRemembersItsPeers(t *testing.T) {
	dir := t.TempDir()
	file, data := filepath.Join(dir, "haven.yaml"), filepath.Join(dir, "data")
	text := fmt.Sprintf(`
cluster: demo
data_dir: %[1]s/data
gossip: {key_file: %[1]s/gossip.key}
api: {ca_file: %[1]s/ca.pem, cert_file: %[1]s/host.pem, key_file: %[1]s/host.key}
`, dir)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	local, err := config.LoadLocal(file)
	if err != nil {
		t.Fatal(err)
	}
	d := agent.Deps{Config: local, Log: slog.New(slog.DiscardHandler)}
	if err := OpenSettings(&d, data); err != nil {
		t.Fatal(err)
	}
	cache := config.Cache{Version: 2, Settings: config.Settings{"hosts.a.address": "127.0.0.2", "hosts.b.address": "127.0.0.3"}}
	if err := errors.Join(d.SaveSettings(cache), os.RemoveAll(data)); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(local.AllPeers()); got != "[127.0.0.2 127.0.0.3]" {
		t.Errorf("the peers are %s", got)
	}
	// It gets as far as the certificates, which this test lacks.
	if _, err := LoadConfig(t.Context(), file); !errors.Is(err, config.ErrNoSettings) || !strings.Contains(err.Error(), "load certificates") {
		t.Errorf("it does not fetch the settings from its peers: %v", err)
	}
}
