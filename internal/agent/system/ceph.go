package system

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ceph"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/netx"
)

// cephDevice returns a device that puts a host on the Ceph blocklist.
func (r Real) cephDevice(host haven.HostID, name string, d config.Device) (power.Device, error) {
	target, _ := r.Config.Host(host)
	program, err := command.NewTool(r.FenceLauncher, d.Ceph.ProgramPath(), d.Timeout, len(cephAddresses(target)))
	if err != nil {
		return power.Device{}, err
	}
	cfg := ceph.Config{Program: program, Conf: d.Ceph.Conf, User: d.Ceph.User, Keyring: d.Ceph.Keyring, Addresses: cephAddresses(target)}
	if self, ok := r.Config.Host(r.Host); ok {
		cfg.Own = cephAddresses(self)
		// A witness is never cut off, so it need not list its addresses.
		if self.Fencing.Devices[name].Driver == d.Driver && self.Role != haven.RoleWitness {
			cfg.Source = sourceAddress
		}
	}
	driver, err := ceph.New(cfg)
	if err != nil {
		return power.Device{}, err
	}
	return power.Device{
		Name: name, Key: string(host) + "/" + name, Address: "Ceph blocklist " + name + " of " + string(host), Driver: driver, Storage: true, Session: d.Timeout + 5*time.Second,
		ChecksAddress: cfg.Source != nil,
	}, nil
}

// cephWatcher returns the watcher of this host's Ceph daemons, or nil if the agent has no launcher to run programs with.
func (r Real) cephWatcher() *cephhost.Watcher {
	program, err := command.NewTool(r.FenceLauncher, config.Ceph{}.ProgramPath(), 2*cephhost.CallTimeout, 1)
	if err != nil {
		return nil
	}
	return &cephhost.Watcher{Sockets: os.DirFS("/run/ceph"), Program: program}
}

// rbdUnlocker is a fence.OpenRBDUnlocker. A pool is looked for in the Ceph cluster of the host's fence device that
// covers it, and otherwise in the default cluster.
func (r Real) rbdUnlocker(cfg *config.Config, host haven.HostID, pool string) (fence.RBDUnlocker, error) {
	program, err := command.NewTool(r.FenceLauncher, "/usr/bin/rbd", ceph.UnlockTimeout, ceph.UnlockParallel)
	if err != nil {
		return nil, err
	}
	dead := cfg.Hosts[host]
	unlocker := ceph.Unlocker{Program: program, Addresses: slices.Concat(dead.Addresses(), dead.StorageAddresses)}
	for _, name := range dead.Fencing.Storage {
		if d := dead.Fencing.Devices[name]; d.Driver == "ceph" && slices.Contains(d.Covers.RBDPools, pool) {
			unlocker.Conf = d.Ceph.Conf
		}
	}
	return unlocker, nil
}

func cephAddresses(h config.Host) []netip.Addr {
	return append([]netip.Addr{h.Address}, h.StorageAddresses...)
}

// sourceAddress returns the address that the kernel's routes choose for a peer. It sends nothing.
func sourceAddress(ctx context.Context, peer netip.AddrPort) (netip.Addr, error) {
	conn, err := netx.Real{}.DialContext(ctx, "udp", peer.String())
	if err != nil {
		return netip.Addr{}, err
	}
	defer func() { _ = conn.Close() }() // nothing was written
	local, err := netip.ParseAddrPort(conn.LocalAddr().String())
	return local.Addr(), err
}
