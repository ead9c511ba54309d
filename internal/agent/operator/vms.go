package operator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// retryVM retries the start of a waiting VM now.
func (cm *Commands) retryVM(ctx context.Context, c *api.Call, q client.Act) error {
	vm, err := cm.d.Views.FindVM(c.Path("vm"))
	if err != nil {
		return err
	}
	if vm.State == haven.VMRunning && vm.Hold.Reason == "" && vm.Phase == string(ledger.PhaseOwned) {
		return api.Refused("%s is already running on %s", vm.Name, vm.Owner)
	}
	if vm.Phase == string(ledger.PhaseOrdered) && !changesStart(q) {
		return nil // Haven's own retry has just begun.
	}
	if err := cm.checkRetry(vm); err != nil {
		return err
	}
	if err := cm.checkDefinitionFrom(ctx, vm, q.DefinitionFrom); err != nil {
		return err
	}
	return cm.audit.commitAudited(ctx, ledger.RetryVM{
		VM: vm.VM, Epoch: vm.Epoch, By: q.By, At: time.Now(), AcceptFirmwareLoss: q.AcceptFirmwareLoss, AcceptChangedDisks: q.AcceptChangedDisks,
		AcceptOldDisks: q.AcceptOldDisks, DefinitionFrom: q.DefinitionFrom,
	})
}

// changesStart reports whether a request to retry also changes how the VM starts.
func changesStart(q client.Act) bool {
	return q.AcceptFirmwareLoss || q.AcceptChangedDisks || q.AcceptOldDisks || q.DefinitionFrom != ""
}

// checkDefinitionFrom refuses a host from which a VM's definition cannot be taken.
func (cm *Commands) checkDefinitionFrom(ctx context.Context, vm client.VM, host haven.HostID) (err error) {
	if host == "" {
		return nil
	}
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Hosts[host] == nil {
			err = api.Refused("there is no host %q; 'haven hosts' lists them", host)
		} else if v := s.VMs[vm.VM]; v == nil || (v.Facts.Source.DiskSum == 0 && s.Level < ledger.EvidenceLevel) {
			err = api.Refused("%s has not run since all hosts were upgraded, so its definition cannot be replaced; start it with virsh on %s", vm.Name, host)
		}
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	inv, err := cm.d.Peers.Inventory.Call(ctx, host, cm.d.Ledger.Generation())
	if err != nil {
		return api.Refused("cannot ask %s for its definition of %s: %v", host, vm.Name, err)
	}
	if info, _ := inv.Find(vm.VM); !info.Persistent {
		return api.Refused("libvirt on %s has no definition of %s with the UUID %s; create it there with 'virsh define'", host, vm.Name, vm.VM)
	}
	return nil
}

// requestMigration records or cancels an operator's request to migrate a VM. A stopped VM moves at once.
func (cm *Commands) requestMigration(ctx context.Context, c *api.Call, q client.Act) error {
	name := c.Path("vm")
	var found []haven.VMID
	var shownName string // The path may have the UUID.
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, vm := range s.VMs {
			if vm.Name == name || strings.EqualFold(string(id), name) {
				found = append(found, id)
				shownName = vm.Name
			}
		}
	})
	if len(found) > 1 {
		return api.BadRequest(fmt.Errorf("%d VMs are named %q; use the UUID, which 'haven vms --wide' shows", len(found), name))
	}
	if err := cm.checkHostExists(q.To); err != nil {
		return err
	}
	if !q.Cancel && cm.isStoppedVM(name) {
		return cm.onVM(ctx, name, q, cm.d.MasterServer.MoveStopped)
	}
	// The request has the time of its audit entry, by which the result of its verification finds that entry.
	ask := ledger.AskMove{Cancel: q.Cancel, Request: ledger.MoveRequest{To: q.To, By: q.By, Reason: q.Reason, At: c.At}}
	if len(found) == 0 {
		return cm.requestUnprotectedMigration(ctx, name, ask, q)
	}
	ask.VM = found[0]
	if !q.Cancel {
		if err := cm.checkMove(ctx, shownName, ask.VM, nil, q); err != nil {
			return err
		}
	}
	return cm.audit.commitAudited(ctx, ask)
}

// requestUnprotectedMigration adds an unprotected VM to the ledger for its migration, and records the migration
// request in the same commit.
func (cm *Commands) requestUnprotectedMigration(ctx context.Context, name string, ask ledger.AskMove, q client.Act) error {
	vm, err := cm.d.Views.FindVM(name)
	if err != nil || ask.Cancel { // An untracked VM has no request to cancel.
		return err
	}
	record, err := cm.trackUnprotectedVM(ctx, vm, q)
	if err != nil {
		return err
	}
	ask.VM = vm.VM
	return cm.audit.commitAudited(ctx, record, ask)
}
