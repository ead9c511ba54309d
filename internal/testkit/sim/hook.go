package sim

import (
	"context"
	"io/fs"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/daemon/hook"
)

// hook runs Haven's libvirt hook, as libvirt does before it starts a VM.
func (h *Host) hook(_ haven.VMInfo, xml []byte) error {
	return hook.Run(context.Background(), hookHost{h}, "prepare", xml)
}

// hookHost gives the hook the disk and the agent of a simulated machine.
type hookHost struct{ h *Host }

func (k hookHost) Load() (hook.GuardState, error) {
	saved := k.h.guardState()
	if saved.Mode == "" {
		return saved, fs.ErrNotExist
	}
	return saved, nil
}

// Dial ignores the socket's name, because a simulated machine has only one.
func (k hookHost) Dial(ctx context.Context, _ string) (net.Conn, error) {
	k.h.mu.Lock()
	p := k.h.agent
	k.h.mu.Unlock()
	if p == nil || p.hookSocket == nil {
		return nil, syscall.ECONNREFUSED
	}
	return p.hookSocket.dial(ctx)
}

func (k hookHost) RecordUnchecked(r hook.Record) {
	k.h.mu.Lock()
	defer k.h.mu.Unlock()
	if k.h.room() != nil {
		return
	}
	if k.h.disk.unchecked == nil {
		k.h.disk.unchecked = map[haven.VMID]hook.Record{}
	}
	k.h.disk.unchecked[r.VM] = r
}

func (k hookHost) Removed() bool {
	k.h.mu.Lock()
	defer k.h.mu.Unlock()
	return k.h.disk.removed
}

func (k hookHost) HasLeftover(id haven.VMID) bool {
	k.h.mu.Lock()
	defer k.h.mu.Unlock()
	record, taken := k.h.disk.taken[id]
	return taken && record.Protected()
}

// The simulated libvirt runs no hook for a migration, and no simulated user overrides the guard.

func (hookHost) Announce(haven.VMID) error                                { return nil }
func (hookHost) TakeAnnouncement(hook.StartRequest) (time.Duration, bool) { return 0, false }
func (hookHost) TakeOverride(haven.VMID) bool                             { return false }
func (hookHost) HasOverride(haven.VMID) bool                              { return false }

// A simulated hook is never denied the agent's socket, and simulated saved memory is in no file.

func (hookHost) IsOrdered(haven.VMID) bool                           { return false }
func (hookHost) MemorySavedAt(context.Context, haven.VMID) time.Time { return time.Time{} }

// Identify leaves the disks known by their paths, which name the same file on every simulated machine.
func (hookHost) Identify(_ context.Context, disks []haven.WritableDisk) []haven.WritableDisk {
	return disks
}

// The hook needs these only if the saved state is damaged, which it never is on a simulated disk.

func (hookHost) ConfiguredSocket() string { return "" }
func (hookHost) Autostarts(string) bool   { return false }

// connectGuard gives an agent's start guard the files and the socket that it shares with the hook.
func (p *process) connectGuard(g *startguard.Host) {
	l := p.processRun
	p.hookSocket = &hookSocket{l: l, calls: make(chan net.Conn), closed: make(chan struct{})}
	g.Saved, g.Save, g.Drain, g.Listener = l.h.guardState(), l.saveGuardState, l.drainUnchecked, p.hookSocket
}

// saveGuardState writes the start guard's list to the machine's disk.
func (l *processRun) saveGuardState(s hook.GuardState) error {
	if l.dead() {
		return errGone
	}
	if err := l.h.room(); err != nil {
		return err
	}
	l.h.mu.Lock()
	defer l.h.mu.Unlock()
	l.h.disk.guard = s
	return nil
}

// drainUnchecked passes the hook's records to the agent, and deletes those that it has taken.
func (l *processRun) drainUnchecked(keep func(hook.Record) error) error {
	if l.dead() {
		return errGone
	}
	l.h.mu.Lock()
	records := maps.Clone(l.h.disk.unchecked)
	l.h.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(records)) {
		if err := keep(records[id]); err != nil {
			return err
		}
		l.h.mu.Lock()
		delete(l.h.disk.unchecked, id)
		l.h.mu.Unlock()
	}
	return nil
}

// loseGuardCopy deletes the guard's list beside the configuration, as a new installation does.
func (h *Host) loseGuardCopy() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disk.guard, h.disk.guardLost = hook.GuardState{}, true
}

func (h *Host) guardState() hook.GuardState {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.disk.guard
}

// hookSocket is the socket on which one agent process answers the hook.
type hookSocket struct {
	l      *processRun
	calls  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// dial returns a connection that ends with ctx, or with the agent.
func (s *hookSocket) dial(ctx context.Context) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case s.calls <- server:
	case <-s.closed:
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	s.l.h.c.wg.Go(func() {
		select {
		case <-s.l.gone:
		case <-ctx.Done():
		}
		_ = server.Close() // A pipe closes without an error.
	})
	return client, nil
}

func (s *hookSocket) Accept() (net.Conn, error) {
	select {
	case conn := <-s.calls:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *hookSocket) Close() error {
	s.once.Do(func() { close(s.closed) })
	return nil
}

func (*hookSocket) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "hook"} }
