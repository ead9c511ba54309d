package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// retryVM has a VM that waits for a start tried again now.
func (a *Agent) retryVM(ctx context.Context, c *api.Call, q client.Act) error {
	vm, err := a.findVM(c.Path("vm"))
	if err != nil {
		return err
	}
	if err := a.checkRetry(vm); err != nil {
		return err
	}
	return a.commitOne(ctx, ledger.RetryVM{VM: vm.VM, Epoch: vm.Epoch, By: q.By, At: time.Now(), AcceptFirmwareLoss: q.AcceptFirmwareLoss, AcceptChangedDisks: q.AcceptChangedDisks})
}

// startVM has a VM started that its user had stopped before its host died.
func (a *Agent) startVM(ctx context.Context, c *api.Call, q client.Act) error {
	vm, err := a.findVM(c.Path("vm"))
	if err != nil {
		return err
	}
	if err := a.checkStart(vm); err != nil {
		return err
	}
	return a.commitOne(ctx, ledger.StartVM{VM: vm.VM, Epoch: vm.Epoch, By: q.By, At: time.Now()})
}
