// Package readmit handles the master's requests to a host that returns after storage fencing cut it off.
// The host destroys its stale copies, which are the leftover QEMU processes of VMs that may now run elsewhere.
// It also runs the "on" command of those fence devices through which only the host itself can restore its access.
package readmit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// StopTimeout bounds one request to stop stale copies. libvirt gives a process 15 s to end.
const StopTimeout = 30 * time.Second

const stopsAtOnce = 8

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot    haven.BootID
	Host    haven.HostID
	Log     *slog.Logger
	Stopper vms.Stopper

	Executor  *vmrestart.Executor
	Inventory *inventory.Watcher

	Consensus *consensus.Node
	Power     *power.Devices
}

// Server answers the master's requests.
type Server struct{ d *Deps }

// New returns the part. It does no I/O.
func New(d Deps) *Server { return &Server{&d} }

// refresher is implemented by the drivers of devices that have Refreshes set. The host calls Refresh after the
// master has restored its access through such a device.
type refresher interface {
	Refresh(ctx context.Context) error
}

// permitOf checks that a request comes from the master and is meant for this boot. It returns a permit: a
// function that asks the master whether the action is still allowed.
func (sv *Server) permitOf(from haven.HostID, q peer.ReadmitRequest) (fencing.Permit, error) {
	switch master, known := sv.d.Consensus.Master(); {
	case q.Boot != sv.d.Boot:
		return nil, api.Refused("this is boot %s, not %s", sv.d.Boot, q.Boot)
	case !known || master != from:
		return nil, fmt.Errorf("request of %s: %w", from, haven.ErrNotMaster)
	}
	return sv.d.Power.PermitOf(from, q.Permit), sv.d.Executor.See(q.Term)
}

// ServeStopStale destroys the stale copies that the request names. It answers Gone only if their processes have
// ended and none of their writes is still queued.
func (sv *Server) ServeStopStale(ctx context.Context, from haven.HostID, q peer.StopStaleRequest) (peer.StopAnswer, error) {
	permit, err := sv.permitOf(from, q.ReadmitRequest)
	if err != nil {
		return peer.StopAnswer{}, err
	}
	if sv.d.Stopper == nil {
		return peer.StopAnswer{}, api.Refused("this host cannot stop VMs")
	}
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	if err := sv.stopAll(ctx, q.VMs, permit); err != nil {
		return peer.StopAnswer{Detail: err.Error()}, nil //nolint:nilerr // the answer says what is left
	}
	for _, dev := range sv.d.Power.Direct(sv.d.Host).Storage {
		if slices.Contains(q.Drain, dev.Name) {
			if err := power.DrainDriver(ctx, dev.Driver); err != nil {
				return peer.StopAnswer{Detail: fmt.Sprintf("their writes to %s may still be queued: %v", dev.Name, err)}, nil
			}
		}
	}
	return peer.StopAnswer{Gone: haven.Yes}, nil
}

// stopAll returns nil once no process of the VMs is left or can still appear.
func (sv *Server) stopAll(ctx context.Context, ids []haven.VMID, permit fencing.Permit) error {
	orders, _ := sv.d.Executor.Reports() // first, so that a start that ends meanwhile is in the inventory
	inv := sv.d.Inventory.Refresh(ctx)
	errs := make([]error, len(ids))
	slots := make(chan struct{}, stopsAtOnce)
	var wg sync.WaitGroup
	for i, id := range ids {
		if inv.Has(id) == haven.Yes {
			info, _ := inv.Find(id)
			slots <- struct{}{} // Every stop ends with ctx.
			wg.Go(func() { errs[i] = sv.stop(ctx, id, info.Name, permit); <-slots })
		}
	}
	wg.Wait()
	inv = sv.d.Inventory.Refresh(ctx)
	for i, id := range ids {
		name := string(id)
		if info, listed := inv.Find(id); listed {
			name = info.Name
		}
		switch has := inv.Has(id); {
		case has == haven.Unknown:
			return fmt.Errorf("its VMs cannot be listed (%s); restart libvirtd there, or reboot the host", inv.Why)
		case has == haven.Yes:
			return errors.Join(fmt.Errorf("a process of %s is left; kill it, or reboot the host", name), errs[i])
		case slices.ContainsFunc(orders, func(r haven.OrderReport) bool { return r.VM == id && !r.Status.Final() }):
			return fmt.Errorf("a start of %s may still be in progress; if this lasts, reboot the host", name)
		}
	}
	return nil
}

// stop destroys one stale copy. It asks the master immediately before, because a delayed request may arrive
// after the VM has been properly started on this host again.
func (sv *Server) stop(ctx context.Context, id haven.VMID, name string, permit fencing.Permit) error {
	if err := permit.Check(ctx); err != nil {
		return err
	}
	sv.d.Log.WarnContext(ctx, "destroying the stale copy of a VM that was fenced on this host", "vm", id, "name", name)
	return sv.d.Stopper.Stop(ctx, id, false)
}

// ServeUnfence runs the on command of one of this host's on_at_boot devices, or refreshes
// a device that the master has switched on.
func (sv *Server) ServeUnfence(ctx context.Context, from haven.HostID, q peer.UnfenceRequest) (peer.None, error) {
	permit, err := sv.permitOf(from, q.ReadmitRequest)
	if err != nil {
		return peer.None{}, err
	}
	devices := sv.d.Power.Direct(sv.d.Host).Storage
	i := slices.IndexFunc(devices, func(d power.Device) bool {
		return d.Name == q.Device && (d.OnAtBoot || d.Refreshes)
	})
	if i < 0 {
		return peer.None{}, api.Refused("this host has no on_at_boot device %q in fencing.storage", q.Device)
	}
	dev := devices[i]
	ctx, cancel := context.WithTimeout(ctx, dev.SessionLimit())
	defer cancel()
	if r, ok := dev.Driver.(refresher); ok {
		err = r.Refresh(ctx)
	} else {
		err = sv.d.Power.Readings.Gate.Fence(dev.Key, dev.Driver).Set(ctx, haven.ActionOn, permit)
	}
	if err != nil {
		return peer.None{}, api.Refused("%v", err)
	}
	return peer.None{}, nil
}
