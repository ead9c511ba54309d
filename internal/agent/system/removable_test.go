package system

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
)

// P1: Haven cannot be removed from a host while protected VMs or other hosts depend on it.
func TestUninstallIsRefusedWhileHostIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		hosts                   int
		owner, removed, damaged bool
		refusal                 string
	}{
		"never set up":        {},
		"empty member":        {hosts: 2, refusal: "member of cluster prod\nRun 'haven reset' "},
		"member with a VM":    {hosts: 2, owner: true, refusal: "this host: vm1\nRun 'haven reset --drain'"},
		"last host":           {hosts: 1, owner: true, refusal: "this host: vm1\nRun 'haven reset' "},
		"empty last host":     {hosts: 1},
		"removed host":        {hosts: 3, removed: true},
		"damaged list of VMs": {damaged: true, refusal: "cannot read"},
	} {
		dir := t.TempDir()
		path, autostart := filepath.Join(dir, "haven.yaml"), filepath.Join(dir, vms.AutostartFileName)
		err := errors.Join(os.WriteFile(path, []byte("data_dir: "+dir), 0o600),
			vms.AutostartFile(autostart).Save(map[haven.VMID]vms.AutostartRecord{gateVM1: {Name: "vm1", Here: c.owner}, gateVM2: {Name: "vm2"}}))
		settings := config.Settings{"cluster": "prod"}
		for i := range c.hosts {
			settings[fmt.Sprintf("hosts.h%d.address", i)] = fmt.Sprint("192.0.2.", i+1)
		}
		if c.hosts > 0 {
			err = errors.Join(err, config.WriteCache(dir, config.Cache{Version: 1, Settings: settings}))
		}
		if c.removed {
			err = errors.Join(err, service.MarkRemoved(dir, "prod"))
		}
		if c.damaged {
			err = errors.Join(err, os.WriteFile(autostart, []byte("{"), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := CheckUninstall(path); (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		}
	}
}

// P12: without the package, nothing would restore the autostart of a VM whose start is deferred.
func TestUninstallIsRefusedWhileAnAutostartIsDeferred(t *testing.T) {
	for _, deferred := range []bool{false, true} {
		dir := t.TempDir()
		path, store := filepath.Join(dir, "haven.yaml"), vms.AutostartFile(filepath.Join(dir, vms.AutostartFileName))
		record := vms.AutostartRecord{Name: "lab", Here: true, Recorded: true, Deferred: deferred, Autostart: deferred}
		err := errors.Join(
			os.WriteFile(path, []byte("data_dir: "+dir), 0o600),
			store.Save(map[haven.VMID]vms.AutostartRecord{gateVM1: record}),
		)
		if err != nil {
			t.Fatal(err)
		}
		err = CheckUninstall(path)
		if strings.Contains(fmt.Sprint(err), "autostart of these VMs: lab") != deferred || (err != nil) != deferred {
			t.Errorf("deferred=%t: got %v", deferred, err)
		}
	}
}
