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
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// libvirtMover migrates VMs through libvirt. For the duration of one migration, it makes the
// target's libvirtd available on a local socket that only root can open.
type libvirtMover struct {
	*libvirt.Client
	socket    string // of this host's libvirtd
	dir       string // for the sockets to other libvirtds
	memoryDir string // for the sockets of QEMU
	labelFile string // see socketLabelFile
	log       *slog.Logger

	clearMemoryDir sync.Once // removes what an earlier agent process left in memoryDir
	// tunnelled describes the last successful migration, if that needed the tunnel.
	tunnelled atomic.Pointer[doctor.TunnelledMigration]
}

const socketSuffix = ".sock"

// newMover returns a libvirtMover, after removing the sockets that an earlier process left in dir.
func newMover(c *libvirt.Client, socket, dir string, log *slog.Logger) (*libvirtMover, error) {
	if err := errors.Join(os.MkdirAll(dir, 0o700), clearSockets(dir)); err != nil {
		return nil, fmt.Errorf("prepare the directory for migration sockets: %w", err)
	}
	return &libvirtMover{Client: c, socket: socket, dir: dir, memoryDir: memoryDir, labelFile: socketLabelFile(), log: log}, nil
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
const progressEvery = time.Second

// Migrate migrates a VM. It falls back to libvirt's slower tunnel if the target's agent is older,
// or if a QEMU may not use the socket for the memory.
func (m *libvirtMover) Migrate(ctx context.Context, job transfer.Job) error {
	tryTunnel, direct := m.migrateDirect(ctx, job)
	if direct == nil {
		m.recordTransport(job, nil)
	}
	if !tryTunnel || ctx.Err() != nil || errors.Is(direct, libvirt.ErrGuestSlept) {
		return direct
	}
	m.log.Warn("a direct migration did not begin; trying libvirt's slower tunnel", "vm", job.VM, "error", direct)
	err := m.migrate(ctx, job, libvirt.MigrateOptions{Tunnel: true}, func() {})
	if err == nil {
		m.recordTransport(job, direct)
	}
	return err
}

// recordTransport notes a successful migration for the log and the doctor. direct is why the direct
// attempt failed, or nil.
func (m *libvirtMover) recordTransport(job transfer.Job, direct error) {
	const maxCause = 300
	transport := "direct"
	var tunnelled *doctor.TunnelledMigration
	if direct != nil {
		transport, tunnelled = "tunnel", &doctor.TunnelledMigration{To: job.To, Cause: plain.Abbreviate(direct.Error(), maxCause)}
	}
	m.tunnelled.Store(tunnelled)
	m.log.Info("the VM's memory was sent", "vm", job.VM, "transport", transport)
}

// migrate makes one attempt. It calls disconnected when libvirtd's connection to the target ends,
// and closes that connection before it returns.
func (m *libvirtMover) migrate(ctx context.Context, job transfer.Job, o libvirt.MigrateOptions, disconnected func()) error {
	path := filepath.Join(m.dir, string(job.VM)+socketSuffix)
	ln, err := listenLocal(path)
	if err != nil {
		return fmt.Errorf("open the migration socket for libvirtd: %w", err)
	}
	offering, end := context.WithCancel(context.WithoutCancel(ctx)) // the tunnel must outlive the migration
	var parts sync.WaitGroup
	defer parts.Wait()
	defer func() { _ = ln.Close() }()
	defer end()
	connected := make(chan struct{})
	markConnected := sync.OnceFunc(func() { close(connected) })
	dial := func(ctx context.Context) (net.Conn, error) {
		markConnected()
		return job.DialLibvirt(ctx)
	}
	parts.Go(func() { m.forwardToTarget(offering, ln, dial, disconnected) })
	parts.Go(func() { m.watchProgress(offering, job.VM, job.Report) })
	o.To = "qemu+unix:///system?socket=" + url.QueryEscape(path)
	o.NVRAM = job.NVRAM
	return m.MigrateAndHandOver(ctx, job.VM, o, connected, job.HandOver)
}

// forwardToTarget forwards connections from the listener to the target.
func (m *libvirtMover) forwardToTarget(ctx context.Context, ln net.Listener, dial transfer.Dial, disconnected func()) {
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
			vms.CopyBothWays(ctx, local, far)
			disconnected()
		})
	}
}

func (m *libvirtMover) watchProgress(ctx context.Context, id haven.VMID, report func(transfer.Progress)) {
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		asking, cancel := context.WithTimeout(ctx, 2*progressEvery)
		p, err := m.MigrationProgress(asking, id)
		cancel()
		if err == nil && p.Total > 0 {
			report(transfer.Progress{Sent: p.Done, Remaining: p.Remaining, Pass: p.Pass, Throttle: p.Throttle, GuestStopped: p.GuestStopped})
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
