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
	"github.com/haven-ha/haven/internal/recovery"
)

// checkFeasible runs check against the cluster's current state. If check fails, it returns a refusal whose
// message starts with the text in what. If whenPossible is set, recovery.ErrMustWait is not a failure,
// because the request can be carried out later.
func (cm *Commands) checkFeasible(what string, whenPossible bool, check func(*ledger.State, recovery.Input, recovery.Config) error) error {
	m := cm.d.Master.CurrentTerm()
	if m == nil {
		return haven.ErrNotMaster
	}
	in, heard := cm.d.Master.CurrentInput(m)
	var err error
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		cm.d.Master.FillLedgerViews(s, &in, heard)
		err = check(s, in, cm.d.Master.RecoveryConfig())
	})
	waits := errors.Is(err, recovery.ErrMustWait)
	switch {
	case err == nil || (waits && whenPossible):
		return nil
	case cm.d.Master.AwaitsFirstReports(m, in):
		return fmt.Errorf("a new master is still collecting the hosts' reports; try again in a moment: %w", haven.ErrUnavailable)
	case waits:
		cause := client.ErrorCause{Text: err.Error(), Fields: []string{"when_possible"}}
		return api.Refused("%s: %w", what, cause.Err(". Nothing was changed. To migrate what can move now, and the rest once it can, add --when-possible"))
	}
	return api.Refused("%s: %w. Nothing was changed", what, err)
}

// checkMaintenance refuses a maintenance whose VMs cannot be dealt with as requested.
func (cm *Commands) checkMaintenance(ctx context.Context, host haven.HostID, q client.Act) error {
	vms := ledger.MaintenanceVMs(q.VMs)
	if vms != ledger.MaintenanceMigrate && vms != ledger.MaintenanceShutdown {
		return nil
	}
	what := fmt.Sprintf("cannot migrate the VMs of %s", host)
	if vms == ledger.MaintenanceShutdown {
		what = fmt.Sprintf("cannot shut down the VMs of %s", host)
	} else {
		cm.d.Master.CheckMigrations(ctx, 0, master.OnHosts(host))
	}
	return cm.checkFeasible(what, q.WhenPossible, func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		if err := recovery.CheckReachable(s, in, host); err != nil {
			cause := client.ErrorCause{Text: err.Error(), Fields: []string{"vms"}}
			return cause.Err(fmt.Sprintf(" (see 'haven explain %s'; without --%s it can enter maintenance)", host, vms))
		}
		if vms == ledger.MaintenanceShutdown {
			return nil
		}
		return recovery.CheckEvacuation(s, in, cfg, host)
	})
}

// CheckDrain refuses the removal of a host whose VMs cannot be migrated now.
func (cm *Commands) CheckDrain(ctx context.Context, host haven.HostID) error {
	cm.d.Master.CheckMigrations(ctx, 0, master.OnHosts(host))
	return cm.checkFeasible("cannot drain "+string(host), false, func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		if err := recovery.CheckEvacuation(s, in, cfg, host); err != nil {
			return errors.New(err.Error()) // Drop ErrMustWait, or feasible would suggest --when-possible, which a removal lacks.
		}
		return nil
	})
}

// checkMove refuses a migration that cannot be carried out. unlisted stands in for the VM if it is not in
// the ledger. Requests that the ledger will reject anyway, such as for a stopped VM, pass this check.
func (cm *Commands) checkMove(ctx context.Context, name string, id haven.VMID, unlisted *ledger.VM, q client.Act) error {
	cm.d.Master.CheckMigrations(ctx, 0, master.WithIDs(id))
	return cm.checkFeasible("cannot migrate "+name, q.WhenPossible, func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		vm := s.VMs[id]
		if vm == nil {
			vm = unlisted
		}
		if vm == nil || vm.Phase != ledger.PhaseOwned || vm.Desired != ledger.DesiredRunning || q.To == vm.Owner {
			return nil
		}
		return recovery.CheckMove(s, in, cfg, vm, q.To)
	})
}

// checkRetry refuses a retry that would start nothing.
func (cm *Commands) checkRetry(v client.VM) error {
	return cm.checkFeasible("cannot retry "+v.Name, false, func(s *ledger.State, _ recovery.Input, _ recovery.Config) error {
		if vm := s.VMs[v.VM]; vm != nil && vm.Phase == ledger.PhaseFreed {
			return recovery.CheckRetry(s, vm)
		}
		return nil
	})
}
