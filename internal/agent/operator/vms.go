package operator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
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
	if err := cm.checkRetry(vm); err != nil {
		return err
	}
	return cm.audit.commitOne(ctx, ledger.RetryVM{
		VM: vm.VM, Epoch: vm.Epoch, By: q.By, At: time.Now(), AcceptFirmwareLoss: q.AcceptFirmwareLoss, AcceptChangedDisks: q.AcceptChangedDisks,
	})
}

// startVM starts a VM that its user had stopped before its host died.
func (cm *Commands) startVM(ctx context.Context, c *api.Call, q client.Act) error {
	vm, err := cm.d.Views.FindVM(c.Path("vm"))
	if err != nil {
		return err
	}
	if vm.State == haven.VMRunning {
		return api.Refused("%s is already running on %s", vm.Name, vm.Owner)
	}
	if err := cm.checkStart(vm); err != nil {
		return err
	}
	return cm.audit.commitOne(ctx, ledger.StartVM{VM: vm.VM, Epoch: vm.Epoch, By: q.By, At: time.Now()})
}

// askMove records or cancels an operator's request to migrate a VM.
func (cm *Commands) askMove(ctx context.Context, c *api.Call, q client.Act) error {
	name := c.Path("vm")
	var found []haven.VMID
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, vm := range s.VMs {
			if vm.Name == name || strings.EqualFold(string(id), name) {
				found = append(found, id)
			}
		}
	})
	if len(found) > 1 {
		return api.BadRequest(fmt.Errorf("%d VMs are named %q; use the UUID, which 'haven vms --wide' shows", len(found), name))
	}
	if _, known := cm.d.Config.Current().Host(q.To); q.To != "" && !known {
		return fmt.Errorf("host %q: %w", q.To, haven.ErrNotFound)
	}
	ask := ledger.AskMove{Cancel: q.Cancel, Wish: ledger.MoveWish{To: q.To, By: q.By, Reason: q.Reason, At: time.Now()}}
	if len(found) == 0 {
		return cm.askMoveUnprotected(ctx, name, ask, q)
	}
	ask.VM = found[0]
	if !q.Cancel {
		if err := cm.checkMove(name, ask.VM, nil, q); err != nil {
			return err
		}
	}
	return cm.audit.commitOne(ctx, ask)
}

// askMoveUnprotected enrols an unprotected VM and records the migration request in the same commit.
func (cm *Commands) askMoveUnprotected(ctx context.Context, name string, ask ledger.AskMove, q client.Act) error {
	vm, err := cm.d.Views.FindVM(name)
	if err != nil || ask.Cancel { // An untracked VM has no request to cancel.
		return err
	}
	record, err := cm.enrol(ctx, vm, q)
	if err != nil {
		return err
	}
	ask.VM = vm.VM
	return cm.audit.commitOne(ctx, record, ask)
}
