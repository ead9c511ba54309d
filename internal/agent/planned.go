package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// downFor is for how long after it was asked a guest may be on its way down. The
// master asks again before.
const downFor = 30 * time.Second

// goesDown says whether a VM's guest was asked to shut down a moment ago.
func (m *moves) goesDown(id haven.VMID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.down[id])
}

func (m *moves) asksDown(id haven.VMID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for old, until := range m.down {
		if time.Now().After(until) {
			delete(m.down, old)
		}
	}
	m.down[id] = time.Now().Add(downFor)
}

// TakeShutDown asks a VM's guest to shut down, for planned work on this host, and says
// whether the VM is gone. That it was asked is on disk before, so that nobody takes
// its end for its user's wish.
func (a *Agent) TakeShutDown(ctx context.Context, from haven.HostID, q peer.ShutDownRequest) (peer.StopAnswer, error) {
	if a.d.Stopper == nil {
		return peer.StopAnswer{}, api.Refused("this host cannot stop VMs")
	}
	if err := a.fromMaster(from, q.Boot, q.Term); err != nil {
		return peer.StopAnswer{}, err
	}
	if err := a.refuseManaged(q.VM); err != nil {
		return peer.StopAnswer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	inv := a.watch.fresh(ctx)
	if inv.Has(q.VM) == haven.No {
		if !slices.Contains(a.executor.Released(), q.VM) {
			return peer.StopAnswer{Detail: "it ended before it was asked to"}, nil
		}
		return goneAnswer(inv, q.VM, a.hungStore()), nil
	}
	a.moves.asksDown(q.VM)
	if err := a.executor.Release(q.VM); err != nil {
		return peer.StopAnswer{}, err
	}
	if err := a.d.Stopper.Stop(ctx, q.VM, !q.Force); err != nil {
		return peer.StopAnswer{}, err
	}
	return peer.StopAnswer{Gone: haven.No, Detail: "its guest was asked to shut down"}, nil
}

// performShutDown has a host's agent ask a guest to shut down.
func (a *Agent) performShutDown(ctx context.Context, m *leadership, act recovery.ShutDown, d *recovery.Done) {
	if d.Err = a.verified(ctx, m); d.Err != nil {
		return
	}
	q := peer.ShutDownRequest{VM: act.VM, Epoch: act.Epoch, Boot: act.Boot, Force: act.Force, Term: m.term}
	ans, err := a.peers.ShutDown.Call(ctx, act.Host, q)
	d.Err = err
	d.Gone, d.Detail = ans.Gone, ans.Detail
}

// askMove records that an operator wants a VM on another host, or no more.
func (a *Agent) askMove(ctx context.Context, c *api.Call, q client.Act) error {
	name := c.Path("vm")
	var found []haven.VMID
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, vm := range s.VMs {
			if vm.Name == name || strings.EqualFold(string(id), name) {
				found = append(found, id)
			}
		}
	})
	if len(found) > 1 {
		return api.BadRequest(fmt.Errorf("%d VMs are called %q: give the UUID", len(found), name))
	}
	if _, known := a.cfg.Host(q.To); q.To != "" && !known {
		return fmt.Errorf("host %q: %w", q.To, haven.ErrNotFound)
	}
	ask := ledger.AskMove{Cancel: q.Cancel, Wish: ledger.MoveWish{To: q.To, By: q.By, Reason: q.Reason, At: time.Now()}}
	if len(found) == 0 {
		return a.askMoveUnprotected(ctx, name, ask, q)
	}
	ask.VM = found[0]
	if !q.Cancel {
		if err := a.checkMove(name, ask.VM, nil, q); err != nil {
			return err
		}
	}
	return a.commitOne(ctx, ask)
}

// askMoveUnprotected records the wish together with the passenger that it makes of a VM.
func (a *Agent) askMoveUnprotected(ctx context.Context, name string, ask ledger.AskMove, q client.Act) error {
	vm, err := a.findVM(name)
	if err != nil || ask.Cancel { // there is nothing to call back
		return err
	}
	record, err := a.board(ctx, vm, q)
	if err != nil {
		return err
	}
	ask.VM = vm.VM
	return a.commitOne(ctx, record, ask)
}

// migrationView is a VM's latest migration for people.
func (a *Agent) migrationView(vm *ledger.VM) *client.Migration {
	m := vm.Migration
	if m == nil {
		return nil
	}
	v := &client.Migration{
		From: m.From, To: m.To, Cause: string(m.Errand.Cause), By: m.Errand.By, BegunAt: m.BegunAt, EndedAt: m.EndedAt,
		Result: string(m.Result), Detail: m.Detail, Tries: m.Tries,
	}
	if m.Result == "" {
		v.Percent = a.percentOf(vm.ID, m.N)
	}
	return v
}

// planned is how the planned work on a host stands.
func (a *Agent) planned(s *ledger.State, h *ledger.Host) *client.Maintenance {
	m := h.Maintenance
	if m == nil {
		return nil
	}
	v := &client.Maintenance{By: m.By, At: m.At, Reason: m.Reason, Keeps: m.Keeps != "", VMs: string(m.VMs)}
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		here := vm.Owner == h.ID && vm.Phase == ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning && vm.OwnerBoot == h.Boot && !h.ProvedDead()
		if here {
			v.Left = append(v.Left, client.LeftVM{VM: id, Name: vm.Name, Migration: a.migrationView(vm)})
		}
	}
	rep := a.ev.reportOf(h.ID)
	if rep == nil {
		return v
	}
	if time.Since(rep.at) > a.connectedFor() {
		// Its last report is no longer current, unless the host went off.
		v.Empty = len(v.Left) == 0 && (h.Over() || rep.Leaving == haven.LeaveShutdown)
		return v
	}
	for _, info := range rep.inventory.VMs {
		if s.VMs[info.ID] == nil && info.State.Present() {
			v.Left = append(v.Left, a.outsider(s, m, info))
		}
	}
	// Its host's own word, too: a VM may be there that the ledger has elsewhere.
	v.Empty = len(v.Left) == 0 && rep.inventory.Complete && !slices.ContainsFunc(rep.inventory.VMs, func(i haven.VMInfo) bool { return i.State.Present() })
	return v
}

var errNotEmpty = errors.New("VMs are still on their way")

// LeaveVMs waits until the VMs of a host that shuts down are where the configuration
// wants them, for as long as it allows. The shutdown waits for that. Call it after
// Announce, and before the agent leaves. It tells again and again that it is at work.
func (a *Agent) LeaveVMs(ctx context.Context, atWork func(time.Duration)) error {
	if a.cfg.Hosts[a.d.Host].Response.Shutdown == config.ShutdownFreeze || a.leaving() != haven.LeaveShutdown || a.d.Mover == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Response.Shutdown.Timeout)
	defer cancel()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		atWork(10 * time.Second)
		if !a.hasMovable(a.watch.fresh(ctx)) {
			return nil
		}
		select {
		case <-ctx.Done():
			return errNotEmpty
		case <-tick.C:
		}
	}
}

// hasMovable says whether a protected VM is still here that is to leave.
func (a *Agent) hasMovable(inv haven.Inventory) bool {
	protected := a.protectedVMs()
	return protected != nil && slices.ContainsFunc(*protected, func(vm haven.VMStanding) bool { return !vm.Stays && inv.Has(vm.VM) != haven.No })
}
