package system

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/plain"
)

const endClusterAdvice = `To end the whole cluster instead, and leave each VM running where it is, first run
'systemctl stop havend' on every host, and then 'haven reset --force' on each`

// CheckUninstall returns an error for the operator if Haven's package must not be uninstalled yet. A member
// must first leave the cluster, which needs its agent; otherwise the cluster would keep counting on its
// vote. Protected VMs must first be handed back to libvirt; otherwise, after a reboot, they would either
// not start at all, or start although they run elsewhere by then. A storage lease must have ended, because
// nothing could extend it.
func CheckUninstall(configPath string) error {
	dataDir, err := config.DataDir(configPath)
	if err != nil {
		return fmt.Errorf("cannot find the agent's data directory: %w", err)
	}
	all, err := vms.AutostartFile(filepath.Join(dataDir, vms.AutostartFileName)).Load()
	if err != nil {
		return fmt.Errorf("cannot read the list of VMs whose autostart Haven manages: %w; run 'haven reset' before you remove the package", err)
	}
	var names, deferred []string
	for _, was := range all {
		if was.Here && !was.Recorded {
			names = append(names, was.Name)
		}
		if was.Deferred && was.Autostart {
			deferred = append(deferred, was.Name)
		}
	}
	slices.Sort(names)
	slices.Sort(deferred)
	protects := "the cluster protects VMs on this host: " + plain.JoinAtMost(names, 10)
	settings := joinedSettings(configPath, dataDir)
	switch hasPeers := len(settings.Hosts()) > 1; {
	case hasPeers && len(names) > 0:
		return fmt.Errorf("%s\nRun 'haven reset --drain' to migrate them and leave the cluster. Then remove the package.\n%s", protects, endClusterAdvice)
	case hasPeers:
		return fmt.Errorf("this host is still a member of cluster %s\nRun 'haven reset' to leave the cluster. Then remove the package.\n%s", settings["cluster"], endClusterAdvice)
	case len(names) > 0:
		return fmt.Errorf("%s\nRun 'haven reset' to hand them back to libvirt; they keep running. Then remove the package", protects)
	case len(deferred) > 0:
		return fmt.Errorf("the boot gate has switched off the autostart of these VMs: %s\nRun 'haven reset', and follow its advice. Then remove the package",
			plain.JoinAtMost(deferred, 10))
	}
	return checkGateRemovable()
}

// joinedSettings returns the settings of the cluster that this host is a member of, or nil.
func joinedSettings(configPath, dataDir string) config.Settings {
	if service.CheckMember(dataDir) != nil {
		return nil
	}
	if cache, err := config.ReadCache(dataDir); err == nil {
		return cache.Settings
	}
	if _, err := os.Stat(filepath.Join(dataDir, raftName)); err != nil {
		return nil // The agent has never run.
	}
	cfg, err := config.Load(configPath)
	if err != nil {
		return nil
	}
	return cfg.Settings()
}
