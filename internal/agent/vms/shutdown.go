package vms

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/peer"
)

// downFor is for how long after it was asked a guest may be on its way down. The
// master asks again before.
const downFor = 30 * time.Second

// goesDown says whether a VM's guest was asked to shut down a moment ago.
func (m *Moves) goesDown(id haven.VMID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.down[id])
}

func (m *Moves) asksDown(id haven.VMID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for old, until := range m.down {
		if time.Now().After(until) {
			delete(m.down, old)
		}
	}
	m.down[id] = time.Now().Add(downFor)
}

// ServeShutDown asks a VM's guest to shut down, for planned work on this host, and says
// whether the VM is gone. That it was asked is on disk before, so that nobody takes
// its end for its user's wish.
func (rs *Responses) ServeShutDown(ctx context.Context, from haven.HostID, q peer.ShutDownRequest) (peer.StopAnswer, error) {
	if rs.d.Stopper == nil {
		return peer.StopAnswer{}, api.Refused("this host cannot stop VMs")
	}
	if err := rs.migrations.fromMaster(from, q.Boot, q.Term); err != nil {
		return peer.StopAnswer{}, err
	}
	if err := rs.definitions.refuseManaged(q.VM); err != nil {
		return peer.StopAnswer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	inv := rs.d.Inventory.Refresh(ctx)
	if inv.Has(q.VM) == haven.No {
		if !slices.Contains(rs.d.Executor.Released(), q.VM) {
			return peer.StopAnswer{Detail: "it ended before it was asked to"}, nil
		}
		return GoneAnswer(inv, q.VM, rs.d.Heartbeats.HungStore()), nil
	}
	rs.migrations.moves.asksDown(q.VM)
	if err := rs.d.Executor.Release(q.VM); err != nil {
		return peer.StopAnswer{}, err
	}
	if err := rs.d.Stopper.Stop(ctx, q.VM, !q.Force); err != nil {
		return peer.StopAnswer{}, err
	}
	return peer.StopAnswer{Gone: haven.No, Detail: "its guest was asked to shut down"}, nil
}

var errNotEmpty = errors.New("VMs are still on their way")

// LeaveVMs waits until the VMs of a host that shuts down are where the configuration
// wants them, for as long as it allows. The shutdown waits for that. Call it after
// Announce, and before the agent leaves. It tells again and again that it is at work.
func (rs *Responses) LeaveVMs(ctx context.Context, atWork func(time.Duration)) error {
	if rs.d.Config.Hosts[rs.d.Host].Response.Shutdown == config.ShutdownFreeze || rs.d.Leaving() != haven.LeaveShutdown || rs.d.Mover == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rs.d.Config.Response.Shutdown.Timeout)
	defer cancel()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		atWork(10 * time.Second)
		if !rs.HasMovable(rs.d.Inventory.Refresh(ctx)) {
			return nil
		}
		select {
		case <-ctx.Done():
			return errNotEmpty
		case <-tick.C:
		}
	}
}

// HasMovable says whether a protected VM is still here that is to leave.
func (rs *Responses) HasMovable(inv haven.Inventory) bool {
	protected := rs.definitions.protectedVMs()
	return protected != nil && slices.ContainsFunc(*protected, func(vm haven.VMStanding) bool { return !vm.Stays && inv.Has(vm.VM) != haven.No })
}
