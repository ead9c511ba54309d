package operator

import (
	"context"
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// startVM starts a stopped VM, or withdraws the request to shut it down.
func (cm *Commands) startVM(ctx context.Context, c *api.Call, q client.Act) (done client.Done, err error) {
	if q.To != "" {
		return done, api.BadRequest(errors.New("a start takes its host in the field start_on, not in to"))
	}
	if err := cm.checkHostExists(q.StartOn); err != nil {
		return done, err
	}
	err = cm.onVM(ctx, c.Path("vm"), q, func(ctx context.Context, request master.VMRequest) error {
		note, err := cm.d.MasterServer.StartVM(ctx, request)
		if note != "" {
			done.Notes = []string{note}
		}
		return err
	})
	return done, err
}

// checkHostExists returns an error if a request names a host that the cluster lacks.
func (cm *Commands) checkHostExists(host haven.HostID) error {
	if _, known := cm.d.Config.Current().Host(host); host != "" && !known {
		return fmt.Errorf("host %q: %w", host, haven.ErrNotFound)
	}
	return nil
}

// rebootVM asks a VM's guest to reboot.
func (cm *Commands) rebootVM(ctx context.Context, c *api.Call, q client.Act) error {
	if q.Force {
		return api.BadRequest(errors.New("a reboot cannot be forced; power the VM off, and start it"))
	}
	return cm.onVM(ctx, c.Path("vm"), q, cm.d.MasterServer.RebootVM)
}

// shutDownVM shuts a VM down or powers it off.
func (cm *Commands) shutDownVM(ctx context.Context, c *api.Call, q client.Act) error {
	err := cm.onVM(ctx, c.Path("vm"), q, cm.d.MasterServer.ShutDownVM)
	// For a protected VM, the audit entry is committed before the host is called, so a failure of that call
	// must be added to the entry.
	if d := auditOf(ctx); err != nil && d.entryWritten {
		act := d.auditEntry()
		cm.audit.recordOutcome(ctx, ledger.EndAct{By: act.By, At: act.At, Outcome: ledger.OutcomeFailed, Detail: plain.Error(err)})
	}
	return err
}

// onVM finds the named VM and calls do for it. It refuses a VM that belongs to a cloud manager.
func (cm *Commands) onVM(ctx context.Context, name string, q client.Act, do func(context.Context, master.VMRequest) error) error {
	vm, err := cm.d.Views.FindVM(name)
	switch {
	case err != nil:
		return err
	case vm.Manager != "":
		return api.Refused("%s belongs to %s; start, stop and move it there", vm.Name, vm.Manager.Title())
	case vm.Owner == "":
		return fmt.Errorf("VM %q: %w: no host that reports has it", name, haven.ErrNotFound)
	}
	return do(ctx, master.VMRequest{VM: vm.VM, Name: vm.Name, Host: vm.Owner, Act: q, Commit: cm.audit.commitAudited})
}

// isStoppedVM reports whether the named VM is off and meant to stay off. A request to migrate such a VM
// moves its definition instead.
func (cm *Commands) isStoppedVM(name string) (stopped bool) {
	vm, err := cm.d.Views.FindVM(name)
	if err != nil {
		return false // The caller reports that.
	}
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		known := s.VMs[vm.VM]
		if known == nil {
			stopped = !vm.State.Present()
			return
		}
		justStopped := known.Runs() && !known.InAnyMigration() && haven.VMInfo{State: vm.State, Reason: vm.Reason}.StateClass() == haven.ClassStopped
		stopped = known.IsStopped() || justStopped || s.Stranded(vm.VM) != nil
	})
	return stopped
}

// CheckDrainStopped refuses the removal of a host that has a stopped VM which can move nowhere.
func (cm *Commands) CheckDrainStopped(host haven.HostID) error {
	return cm.checkFeasible("cannot drain "+string(host), false, func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		return recovery.CheckDrainStopped(s, in, cfg, host)
	})
}

// DrainStopped moves the stopped VMs of a host that is being removed, and returns the first failure.
func (cm *Commands) DrainStopped(ctx context.Context, host haven.HostID, by, reason string) (first error) {
	var all []master.VMRequest
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range recovery.StoppedOn(s, host) {
			all = append(all, master.VMRequest{VM: vm.ID, Name: vm.Name, Host: host, Act: client.Act{By: by, Reason: reason}, Commit: cm.audit.commitAudited})
		}
	})
	ctx = context.WithValue(ctx, auditKey{}, nil) // The audit entry belongs to the removal itself.
	for _, q := range all {
		err := cm.d.MasterServer.MoveStopped(ctx, q)
		if errors.Is(err, haven.ErrNotMaster) {
			return err
		}
		if first == nil {
			first = err
		}
	}
	return first
}
