package vms

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// shutdownGrace is how long after a request a guest counts as shutting down. The master repeats the
// request sooner.
const shutdownGrace = 30 * time.Second

// isShuttingDown reports whether a VM's guest was asked to shut down within shutdownGrace.
func (m *outgoing) isShuttingDown(id haven.VMID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.shuttingDown[id])
}

func (m *outgoing) noteShutdown(id haven.VMID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for old, until := range m.shuttingDown {
		if time.Now().After(until) {
			delete(m.shuttingDown, old)
		}
	}
	m.shuttingDown[id] = time.Now().Add(shutdownGrace)
}

// ServeShutDown asks a guest to shut down, and reports whether the VM is gone. A request for planned
// work is journaled first, so that the stop is not mistaken for one by the VM's user.
func (rs *Responses) ServeShutDown(ctx context.Context, from haven.HostID, q peer.ShutDownRequest) (peer.StopAnswer, error) {
	if rs.d.Hypervisor == nil {
		return peer.StopAnswer{}, api.Refused("this host cannot stop VMs")
	}
	if err := rs.migrations.checkRequest(from, q.Boot, q.Term); err != nil {
		return peer.StopAnswer{}, err
	}
	if err := rs.definitions.refuseManaged(q.VM); err != nil {
		return peer.StopAnswer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	if q.CancelOnly {
		return peer.StopAnswer{}, rs.definitions.cancelDeferredStart(ctx, q.VM)
	}
	inv := rs.d.Inventory.Refresh(ctx)
	if inv.Has(q.VM) == haven.No {
		if !slices.Contains(rs.d.Executor.Released(), q.VM) {
			return peer.StopAnswer{Detail: "it stopped before the shutdown request"}, nil
		}
		return goneAnswer(inv, q.VM, rs.d.Heartbeats.HungStore()), nil
	}
	if !q.StayOff {
		rs.migrations.outgoing.noteShutdown(q.VM)
		if err := rs.d.Executor.Release(q.VM); err != nil {
			return peer.StopAnswer{}, err
		}
	}
	if info, _ := inv.Find(q.VM); q.Resume && recovery.PausedByUser(info) {
		if err := rs.d.Remediator.Resume(ctx, q.VM); err != nil {
			return peer.StopAnswer{}, shutdownError(q, err)
		}
	}
	if err := rs.d.Stopper.Stop(ctx, q.VM, !q.Force); err != nil {
		return peer.StopAnswer{}, shutdownError(q, err)
	}
	return peer.StopAnswer{Gone: haven.No, Detail: "its guest was asked to shut down"}, nil
}

// shutdownError turns libvirt's rejection of an operator's request into a refusal. A failed power-off is not a
// refusal, because the killed process may still end.
func shutdownError(q peer.ShutDownRequest, err error) error {
	if !q.StayOff || q.Force || errors.Is(err, libvirt.ErrOutcomeUnknown) {
		return err
	}
	return api.Refused("%s", err)
}

var errNotEmpty = errors.New("VMs are still being moved or shut down")

// LeaveVMs delays a host shutdown until its protected VMs have left, at most for
// response.shutdown.timeout. Call it after the shutdown is announced and before the agent leaves
// the cluster. It calls extend repeatedly to ask the service manager for more time.
func (rs *Responses) LeaveVMs(ctx context.Context, extend func(time.Duration)) error {
	if rs.d.Config.Current().Hosts[rs.d.Host].Response.Shutdown == config.ShutdownFreeze || rs.d.Leaving() != haven.LeaveShutdown || rs.d.Hypervisor == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rs.d.Config.Current().Response.Shutdown.Timeout)
	defer cancel()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		extend(10 * time.Second)
		if !rs.hasMovable(rs.d.Inventory.Refresh(ctx)) {
			return nil
		}
		select {
		case <-ctx.Done():
			return errNotEmpty
		case <-tick.C:
		}
	}
}

// hasMovable reports whether a protected VM that should leave this host is still here.
func (rs *Responses) hasMovable(inv haven.Inventory) bool {
	protected := rs.definitions.protectedVMs()
	return protected != nil && slices.ContainsFunc(*protected, func(vm haven.VMAssignment) bool { return !vm.Stays && inv.Has(vm.VM) != haven.No })
}
