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

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// adopt moves the settings into the ledger. It then cuts the files down to local keys, deletes the
// password file and restarts the agents.
func (c *cluster) adopt(program string, level int) {
	c.t.Helper()
	second := c.machines[1]
	c.write("h2/haven.yaml", []byte(strings.Replace(c.yaml(second), "check_interval: 10s", "check_interval: 11s", 1)))
	c.refusesAdoption("h2: its file was edited after its agent started")
	c.write("h2/haven.yaml", []byte(c.yaml(second)))
	must.NoError(c.t, c.post(client.PathConfigAdopt, client.AdoptAct{}))

	must.NoError(c.t, os.Remove(filepath.Join(c.dir, "bmc.password")))
	for _, m := range c.machines {
		must.Retry(c.t, patience, retryEvery, string(m.name)+" has saved the settings", func() error {
			_, err := os.Stat(m.path("data/settings.json"))
			return err
		})
	}
	for _, m := range c.machines {
		m.stop()
		local := localKeys(c.yaml(m))
		if c.lease {
			local += "helper: {password_file: " + filepath.Join(c.dir, "helper.password") + "}\n"
		}
		c.write(string(m.name)+"/haven.yaml", []byte(local))
	}
	for _, m := range c.machines {
		m.start(program)
	}
	c.settle(level)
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
// earlier version recorded.
func (c *cluster) hasEverything(file *config.Config) {
	c.t.Helper()
	want := file.Settings()
	want["fencing.devices.bmc.password_file"] = "secret:bmc.password"
	for _, m := range c.machines {
		cfg, err := config.Load(m.path("haven.yaml"))
		must.NoError(c.t, err)
		if !maps.Equal(cfg.Settings(), want) {
			c.t.Errorf("the settings of %s differ: %v", m.name, want.Diff(cfg.Settings()))
		}
		if password, _, err := cfg.ReadSecret("secret:bmc.password"); err != nil || password.Reveal() != "knock-knock-bmc" {
			c.t.Errorf("%s does not have the BMC password: %v", m.name, err)
		}
	}
	var vm, tokens json.RawMessage
	master := c.master().name
	must.NoError(c.t, errors.Join(c.api.Get(c.t.Context(), master, "/v1/vms/vm1", &vm), c.api.Get(c.t.Context(), master, client.PathTokens, &tokens)))
	if !strings.Contains(string(vm), `"high"`) || !strings.Contains(string(tokens), `"wall"`) {
		c.t.Errorf("the policy or the token is lost: %s\n%s", vm, tokens)
	}
}
