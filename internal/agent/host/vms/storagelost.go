package vms

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// ServeStop destroys a VM for the master because this host lost its storage, if the configuration
// allows it. It reports whether the VM is proved gone.
func (rs *Responses) ServeStop(ctx context.Context, from haven.HostID, q peer.StopRequest) (peer.StopAnswer, error) {
	if err := cmp.Or(rs.mayStop(from, q), rs.definitions.refuseManaged(q.VM)); err != nil {
		return peer.StopAnswer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	if err := rs.d.Executor.Release(q.VM); err != nil {
		return peer.StopAnswer{}, err
	}
	var stopErr error
	if rs.d.Inventory.Refresh(ctx).Has(q.VM) != haven.No {
		// Check again: the storage may have come back meanwhile, and the VM been restarted.
		if err := rs.mayStop(from, q); err != nil {
			return peer.StopAnswer{}, err
		}
		rs.d.Log.Warn("stopping a VM for the master, as configured", "vm", q.VM, "name", rs.d.Inventory.Name(q.VM), "master", from)
		stopErr = rs.d.Stopper.Stop(ctx, q.VM, false)
	}
	inv := rs.d.Inventory.Refresh(ctx)
	ans := goneAnswer(inv, q.VM, rs.d.Heartbeats.HungStore())
	if stopErr != nil && ans.Gone != haven.Yes {
		ans.Detail += "; " + stopErr.Error()
	}
	return ans, nil
}

// mayStop checks the master's request against this host's own view.
func (rs *Responses) mayStop(from haven.HostID, q peer.StopRequest) error {
	no := func(format string, args ...any) error {
		return &client.Error{Title: "refused", Status: http.StatusConflict, Detail: fmt.Sprintf(format, args...)}
	}
	switch master, known := rs.d.Consensus.Master(); {
	case rs.d.Hypervisor == nil:
		return no("this host cannot stop VMs")
	case rs.storageLostAction(q.VM) != config.StorageLostRestart:
		return no("neither the VM's policy nor response.storage_lost.action of this host is %s", config.StorageLostRestart)
	case q.Boot != rs.d.Boot:
		return no("this is boot %s, not %s", rs.d.Boot, q.Boot)
	case known && master != from:
		return fmt.Errorf("stop of VM %s by %s: the master is %s: %w", q.VM, from, master, haven.ErrNotMaster)
	case rs.definitions.orderPending(q.VM):
		return no("a start of the VM is in progress")
	}
	if why := storageNotLost(rs.d.Heartbeats.Snapshots()); why != "" {
		return no("%s", why)
	}
	return rs.d.Executor.See(q.Term)
}

// storageLostAction returns the action for a VM when this host loses its storage.
func (rs *Responses) storageLostAction(id haven.VMID) config.StorageLostAction {
	inv, _, _, _ := rs.d.Inventory.Get()
	return cmp.Or(config.StorageLostAction(rs.definitions.statuses(inv)[id].StorageLost), rs.d.Config.Current().Hosts[rs.d.Host].Response.StorageLost)
}

// storageNotLost returns why this host does not consider its storage lost. It returns "" only if
// every store is known to be hung or not to receive its heartbeats (P5).
func storageNotLost(snaps []storagebeat.Snapshot) string {
	if len(snaps) == 0 {
		return "no store is configured here"
	}
	for _, snap := range snaps {
		if v := heartbeat.StoreView(snap); v.OwnReadBack != haven.No && !v.Hung {
			return fmt.Sprintf("this host has not confirmed that store %s is lost (own heartbeat read back: %s)", snap.Store, v.OwnReadBack)
		}
	}
	return ""
}

// goneAnswer reports whether a VM is gone: shut off, with no process, and with no write that may
// still be in flight to a hung store (P1). hung names such a store, if any.
func goneAnswer(inv haven.Inventory, id haven.VMID, hung string) peer.StopAnswer {
	switch inv.Has(id) {
	case haven.Yes:
		info, _ := inv.Find(id)
		return peer.StopAnswer{
			Gone: haven.No, Detail: fmt.Sprintf("it is still there: %s, process: %t", info.State,
				slices.Contains(inv.Processes, id)),
		}
	case haven.Unknown:
		return peer.StopAnswer{Detail: "cannot confirm that it has stopped: " + inv.Why}
	case haven.No:
	}
	if hung != "" {
		return peer.StopAnswer{Detail: "its process is gone, but store " + hung + " is not responding, so a write may still be in flight"}
	}
	return peer.StopAnswer{Gone: haven.Yes, Detail: "it is shut off, and no process of it is left"}
}
