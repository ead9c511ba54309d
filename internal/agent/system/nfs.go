package system

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/fencing/nfs"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/sshcall"
	"github.com/haven-ha/haven/internal/plain"
)

// nfsDevice returns a fence device that makes a Linux NFS server deny host id access to its exports.
func (r Real) nfsDevice(id haven.HostID, name string, d config.Device, key secretText) (power.Device, error) {
	host, timeout := r.Config.Hosts[id], d.NFS.RunTimeout()
	server, target, err := r.nfsServer(name, d.NFS, host.CheckedNFSDirs(name), key)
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
	if host.AwaitsNFSCheck(name) { // Fencing could miss mounts that were not checked, so the device must fail until then (P2).
		server = func(context.Context, ...string) (string, error) {
			return "", fmt.Errorf("the mounts of %s have not passed their check yet; if this lasts, 'haven nfs enable --dry-run' shows why", id)
		}
	}
	addresses := append([]netip.Addr{host.Address}, host.StorageAddresses...)
	slices.SortFunc(addresses, netip.Addr.Compare)
	driver, err := nfs.New(nfs.Config{
		Addresses: slices.Compact(addresses), Paths: d.Covers.Paths,
		Server:    server,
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
	// Address includes the host's address, because a device with the same Address on several hosts counts as
	// shared. Session allows for two commands, which restoring a host's access needs.
	dev := power.Device{
		Name: name, Key: string(id) + "/" + name, Address: target + " " + host.Address.String(),
		Driver: driver, Storage: true, Refreshes: true, Session: 2*timeout + 5*time.Second,
	}
	if d.NFS.Address.IsValid() {
		dev.Server = target
	}
	return dev, nil
}

// nfsServer returns a function that runs "haven nfs fence" on the NFS server, and a text that names the
// server. mounted lists the server's directories that the host mounts, all of which fencing must block.
func (r Real) nfsServer(name string, n config.NFS, mounted []string, key secretText) (run func(context.Context, ...string) (string, error), target string, _ error) {
	if !n.Address.IsValid() {
		program, err := command.NewProgram(r.FenceLauncher, n.Command, n.RunTimeout())
		return func(ctx context.Context, args ...string) (string, error) { return program.With(args...).Run(ctx) }, strings.Join(n.Command, " "), err
	}
	server := sshcall.Server{Net: netx.Real{}, Address: n.Server(), Fingerprint: n.HostKey}
	return func(ctx context.Context, args ...string) (string, error) {
		private, err := key()
		if err != nil {
			return "", err
		}
		ctx, cancel := context.WithTimeout(ctx, n.RunTimeout())
		defer cancel()
		out, err := server.Run(ctx, private, client.NFSFenceCommand(args, mounted))
		if other, changed := errors.AsType[*sshcall.HostKeyError](err); changed {
			err = fmt.Errorf("%w; if that is the server's new key, run 'haven config set fencing.devices.%s.nfs.host_key=%s'", err, name, other.Got)
		} else if errors.Is(err, sshcall.ErrKeyRefused) {
			err = fmt.Errorf("%w; run 'haven nfs setup %s' again", err, n.Address)
		}
		const kept = 1000 // The driver needs only the end, and quotes it in errors.
		return plain.Clip(out[max(0, len(out)-kept):], kept), err
	}, server.Address.String(), nil
}
