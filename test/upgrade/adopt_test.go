package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// TestUpgradeAndAdopt upgrades a cluster of the former version and moves its settings into the ledger.
// Its files are then cut down to local keys and its password file deleted. It must still have its
// settings, policies and tokens, and fail a host over.
func TestUpgradeAndAdopt(t *testing.T) {
	if testing.Short() {
		t.Skip("make upgradetest runs it")
	}
	source := checkOut(t, "former")
	oldLevel := len(schemas(t, source))
	old, now := build(t, source, "old", ""), build(t, root, "new", "")
	c := newCluster(t, 3)
	for i, m := range c.machines {
		m.start(old)
		c.runVM(i+1, m)
	}
	c.settle(oldLevel)
	first, second, last := c.machines[0], c.machines[1], c.machines[2]
	c.must(c.post("/v1/vms/vm1/policy", map[string]any{"set": map[string]string{"priority": "high"}}))
	c.must(c.post(client.PathTokens, client.TokenAct{Name: "wall", Role: "viewer"}))
	file, err := config.Load(first.path("haven.yaml"))
	c.must(err)

	first.restart(now)
	second.restart(now)
	c.settle(oldLevel)
	if oldLevel < ledger.SettingsLevel {
		if c.master() == last {
			c.must(c.post(client.PathTransfer, client.Act{To: first.name}))
			c.settle(oldLevel)
		}
		c.refusesAdoption("first upgrade Haven and start the agent on h3")
	}
	last.restart(now)
	c.settle(ledger.Newest)
	c.write("h2/haven.yaml", []byte(strings.Replace(c.yaml(second), "check_interval: 10s", "check_interval: 11s", 1)))
	c.refusesAdoption("h2: its file was edited after its agent started")
	c.write("h2/haven.yaml", []byte(c.yaml(second)))
	c.must(c.post(client.PathConfigAdopt, client.AdoptAct{}))

	c.must(os.Remove(filepath.Join(c.dir, "bmc.password")))
	for _, m := range c.machines {
		m.stop()
		c.write(string(m.name)+"/haven.yaml", []byte(localKeys(c.yaml(m))))
	}
	for _, m := range c.machines {
		m.start(now)
	}
	c.settle(ledger.Newest)
	c.hasEverything(file)
	c.powerCut(c.master())
}

func (m *machine) path(name string) string { return filepath.Join(m.c.dir, string(m.name), name) }

func (c *cluster) post(path string, body any) error {
	return c.api.Post(c.t.Context(), c.master().name, path, body, nil)
}

func (c *cluster) refusesAdoption(why string) {
	c.t.Helper()
	if err := c.post(client.PathConfigAdopt, client.AdoptAct{}); !strings.Contains(fmt.Sprint(err), why) {
		c.t.Fatalf("adoption: %v; want %q", err, why)
	}
}

// localKeys keeps the lines of a configuration that a host with a cache needs.
func localKeys(yaml string) string {
	return strings.Join(slices.DeleteFunc(strings.SplitAfter(yaml, "\n"), func(line string) bool {
		key, _, _ := strings.Cut(line, ":")
		return !slices.Contains([]string{"cluster", "data_dir", "gossip", "api", "libvirt"}, key)
	}), "")
}

// hasEverything compares each host's settings with the file that was adopted, and looks for what the
// former version recorded.
func (c *cluster) hasEverything(file *config.Config) {
	c.t.Helper()
	want := file.Settings()
	want["fencing.devices.bmc.password_file"] = "secret:bmc.password"
	for _, m := range c.machines {
		cfg, err := config.Load(m.path("haven.yaml"))
		c.must(err)
		if !maps.Equal(cfg.Settings(), want) {
			c.t.Errorf("the settings of %s differ: %v", m.name, want.Diff(cfg.Settings()))
		}
		if password, _, err := cfg.ReadSecret("secret:bmc.password"); err != nil || password.Reveal() != "knock-knock-bmc" {
			c.t.Errorf("%s does not have the BMC password: %v", m.name, err)
		}
	}
	var vm, tokens json.RawMessage
	master := c.master().name
	c.must(errors.Join(c.api.Get(c.t.Context(), master, "/v1/vms/vm1", &vm), c.api.Get(c.t.Context(), master, client.PathTokens, &tokens)))
	if !strings.Contains(string(vm), `"high"`) || !strings.Contains(string(tokens), `"wall"`) {
		c.t.Errorf("the policy or the token is lost: %s\n%s", vm, tokens)
	}
}
