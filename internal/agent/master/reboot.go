package master

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/plain"
)

// RebootVM asks a VM's guest to reboot. The VM's process keeps running on its host, so the ledger does not change.
func (sv *Server) RebootVM(ctx context.Context, q VMRequest) error {
	return sv.operate(ctx, q, "reboot", (*vmOperation).reboot)
}

func (op *vmOperation) reboot(ctx context.Context) error {
	name, vm := plain.ShellQuote(op.Name), op.record
	switch {
	case op.startIsOpen():
		return op.refuse("it is being started")
	case !op.active() && (vm == nil || vm.IsStopped()):
		return op.refuse("it is shut off. To start it, run: haven vm start %s", name)
	case !op.active():
		return op.refuse("it is not running. For the cause, run: haven explain %s", name)
	case op.info.StateClass() == haven.ClassMoving || (vm != nil && vm.InAnyMigration()):
		return op.refuse("it is migrating; try again when that has ended")
	case vm != nil && vm.StopRequested():
		return op.refuse("it was asked to shut down. To withdraw that first, run: haven vm start %s", name)
	case op.info.State != haven.VMRunning:
		return op.refuse("its state on %s is %s, so its guest cannot act. For the next step, run: haven explain %s", op.Host, op.info.State, name)
	}
	if err := op.verifyLeadership(ctx); err != nil {
		return err
	}
	_, err := op.sv.d.Peers.Reboot.Call(ctx, op.Host, peer.RebootRequest{VM: op.VM, Boot: op.inventory.Boot, Term: op.term.Term})
	if errors.Is(err, haven.ErrNotFound) { // The route is unknown there.
		return op.refuse("%s runs an older version of Haven. Finish the upgrade first, or run there: virsh reboot %s", op.Host, name)
	}
	return op.hostError(err)
}
