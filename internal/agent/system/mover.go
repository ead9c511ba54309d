package system

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// libvirtMover migrates VMs through libvirt. For the duration of one migration, it makes the
// target's libvirtd available on a local socket that only root can open.
type libvirtMover struct {
	*libvirt.Client
	socket string // of this host's libvirtd
	dir    string // for the sockets
	log    *slog.Logger
}

const socketSuffix = ".sock"

// newMover removes the sockets that an earlier run left in dir.
func newMover(c *libvirt.Client, socket, dir string, log *slog.Logger) (*libvirtMover, error) {
	if err := errors.Join(os.MkdirAll(dir, 0o700), clearSockets(dir)); err != nil {
		return nil, fmt.Errorf("prepare the directory for migration sockets: %w", err)
	}
	return &libvirtMover{Client: c, socket: socket, dir: dir, log: log}, nil
}

// clearSockets removes only what Migrate creates: the directory is beside the local socket, which
// the operator may have put among other files.
func clearSockets(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name, ours := strings.CutSuffix(e.Name(), socketSuffix)
		if _, no := haven.ParseVMID(name); ours && no == nil && e.Type() == os.ModeSocket {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// progressEvery is how often libvirt is asked for a migration's progress.
const progressEvery = 2 * time.Second

// Migrate migrates a VM. It closes all connections that libvirtd opened for it before it returns.
func (m *libvirtMover) Migrate(ctx context.Context, id haven.VMID, _ haven.HostID, dial func(context.Context) (net.Conn, error), progress func(percent int)) error {
	path := filepath.Join(m.dir, string(id)+socketSuffix)
	ln, err := listenLocal(path)
	if err != nil {
		return fmt.Errorf("open the migration socket for libvirtd: %w", err)
	}
	offering, end := context.WithCancel(context.WithoutCancel(ctx)) // the tunnel must outlive the migration
	var parts sync.WaitGroup
	defer parts.Wait()
	defer func() { _ = ln.Close() }()
	defer end()
	parts.Go(func() { m.offer(offering, ln, dial) })
	parts.Go(func() { m.watchProgress(offering, id, progress) })
	// The VM was running when it was asked for; the target is told to let it run.
	_, err = m.Client.Migrate(ctx, id, libvirt.MigrateOptions{To: "qemu+unix:///system?socket=" + url.QueryEscape(path), Tunnel: true})
	return err
}

// offer forwards connections from the listener to the target.
func (m *libvirtMover) offer(ctx context.Context, ln net.Listener, dial func(context.Context) (net.Conn, error)) {
	var ways sync.WaitGroup
	defer ways.Wait()
	for {
		local, err := ln.Accept()
		if err != nil {
			return
		}
		ways.Go(func() {
			defer func() { _ = local.Close() }()
			far, err := dial(ctx)
			if err != nil {
				m.log.Warn("the target of a migration cannot be reached", "error", err)
				return
			}
			vms.Carry(ctx, local, far)
		})
	}
}

func (m *libvirtMover) watchProgress(ctx context.Context, id haven.VMID, progress func(percent int)) {
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		asking, cancel := context.WithTimeout(ctx, progressEvery)
		p, err := m.MigrationProgress(asking, id)
		cancel()
		if err == nil && p.Total > 0 {
			progress(int(min(99, 100*p.Done/max(1, p.Done+p.Remaining))))
		}
	}
}

// Receive connects to this host's libvirtd.
func (m *libvirtMover) Receive(ctx context.Context) (net.Conn, error) {
	conn, err := libvirt.Dial(ctx, netx.Real{}, m.socket)
	if err != nil {
		return nil, fmt.Errorf("connect to libvirtd: %w", err)
	}
	return conn, nil
}
