package nfssetup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	pollInterval = 2 * time.Second
	// maxPause is the longest time between two attempts. The pause doubles with each failure.
	maxPause = time.Minute
)

// RunNewHosts is the master's task that extends NFS fencing to hosts that join after it was enabled.
func (su *Setup) RunNewHosts(ctx context.Context) {
	for pause := pollInterval; su.d.Machine != nil && sleep.For(ctx, pause); {
		next := pollInterval
		for id, h := range su.d.Config.Current().Hosts {
			for _, device := range h.Fencing.Storage {
				if !h.AwaitsNFSCheck(device) || !slices.Contains(su.d.Consensus.LiveHosts(), id) {
					continue
				}
				if err := su.addHost(ctx, id, device); err != nil {
					su.d.Throttle.Warn(ctx, su.d.Log, "nfs-setup "+string(id)+" "+device, "cannot set up NFS fencing for a host; will try again",
						"host", id, "device", device, "error", err)
					next = min(2*pause, maxPause)
				}
			}
		}
		pause = next
	}
}

// addHost gives a host the checks of "haven nfs enable" for one device, and records its address and mounts.
func (su *Setup) addHost(ctx context.Context, id haven.HostID, name string) error {
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	change := su.newChange(string(su.d.Host), fmt.Sprintf("checked %s for NFS fencing", id))
	cfg := su.d.Config.Current()
	if !cfg.Hosts[id].AwaitsNFSCheck(name) {
		return nil
	}
	found, err := su.survey(ctx, cfg, []haven.HostID{id})
	if err != nil {
		return err
	}
	device := cfg.Hosts[id].Fencing.Devices[name]
	p, err := newPlan(cfg, found, device.NFS.Server())
	if err != nil {
		return err
	}
	for _, path := range device.Covers.Paths {
		if !p.covers(path) {
			return fmt.Errorf("%s is not mounted from %s", path, device.NFS.Address)
		}
	}
	// Ignore the host's mounts from this server that the fence device does not cover.
	p.paths = slices.DeleteFunc(p.paths, func(point string) bool {
		return !slices.ContainsFunc(device.Covers.Paths, func(path string) bool { return within(path, point) })
	})
	if err := p.checkLinks(device.Covers.Paths); err != nil {
		return err
	}
	if err := su.verify(ctx, p, device.NFS.HostKey); err != nil {
		return err
	}
	change.Set = p.hostSettings()
	_, err = su.d.Settings.Change(ctx, change)
	return err
}
