package system

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/fencing/nfs"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
)

// nfsDevice returns the device that has a Linux NFS server deny a host.
func (r Real) nfsDevice(id haven.HostID, name string, d config.Device) (power.Device, error) {
	timeout := d.NFS.RunTimeout()
	server, err := command.NewProgram(r.FenceLauncher, d.NFS.Command, timeout)
	if err != nil {
		return power.Device{}, err
	}
	statfs, err := command.NewProgram(r.FenceLauncher, []string{"/usr/bin/stat", "--file-system", "--format=%T", "--"}, timeout)
	if err != nil {
		return power.Device{}, err
	}
	// Dropping an inode can block on its server, so a child process does it.
	dropCaches, err := command.NewProgram(r.FenceLauncher, []string{"/bin/sh", "-c", "echo 2 >/proc/sys/vm/drop_caches"}, timeout)
	if err != nil {
		return power.Device{}, err
	}
	host := r.Config.Hosts[id]
	addresses := append([]netip.Addr{host.Address}, host.StorageAddresses...)
	slices.SortFunc(addresses, netip.Addr.Compare)
	driver, err := nfs.New(nfs.Config{
		Addresses: slices.Compact(addresses), Paths: d.Covers.Paths,
		Server:    func(ctx context.Context, args ...string) (string, error) { return server.With(args...).Run(ctx) },
		MountInfo: func() ([]byte, error) { return os.ReadFile("/proc/self/mountinfo") },
		Probe: func(ctx context.Context, mountPoint string) error {
			_, err := statfs.With(mountPoint).Run(ctx)
			return err
		},
		DropCaches: func(ctx context.Context) error {
			_, err := dropCaches.Run(ctx)
			return err
		},
	})
	if err != nil {
		return power.Device{}, err
	}
	// The address must differ between hosts, or the device counts as shared. Letting a host back in takes two runs.
	return power.Device{
		Name: name, Key: string(id) + "/" + name, Address: strings.Join(d.NFS.Command, " ") + " " + host.Address.String(),
		Driver: driver, Storage: true, Refreshes: true, Session: 2*timeout + 5*time.Second,
	}, nil
}
