package master

import (
	"context"
	"maps"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// performMove asks the source to run or cancel a migration, and records its progress.
func (ac *Actions) performMove(ctx context.Context, m *consensus.Leadership, act recovery.Move, d *recovery.Done) {
	var boot haven.BootID
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[act.VM]; vm != nil && vm.OpenMigration() != nil && vm.OpenMigration().N == act.N {
			boot = vm.OpenMigration().FromBoot
		}
	})
	if boot == "" {
		d.Err = vms.ErrMigrationInvalid
		return
	}
	q := peer.MigrateRequest{VM: act.VM, Epoch: act.Epoch, N: act.N, Boot: boot, To: act.To, Term: m.Term, Cancel: act.Cancel}
	report, err := ac.d.Peers.Migrate.Call(ctx, act.From, q)
	d.Err = err
	if d.Err == nil {
		d.Migration = &report
		ac.noteProgress(act.VM, report)
	}
}

// noteProgress keeps a source's report on a migration, and drops those of VMs that have left the ledger.
func (ac *Actions) noteProgress(vm haven.VMID, report haven.MigrationReport) {
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		ac.progressMu.Lock()
		defer ac.progressMu.Unlock()
		if _, known := ac.progress[vm]; !known {
			maps.DeleteFunc(ac.progress, func(id haven.VMID, _ haven.MigrationReport) bool { return s.VMs[id] == nil })
		}
		ac.progress[vm] = report
	})
}

// finishMigration asks a host to resume or discard the copy that a migration left there.
func (ac *Actions) finishMigration(ctx context.Context, m *consensus.Leadership, act recovery.FinishMigration, d *recovery.Done) {
	q := peer.FinishMigrationRequest{VM: act.VM, N: act.N, Boot: act.Boot, Discard: act.Discard, Term: m.Term}
	_, d.Err = ac.d.Peers.FinishMigration.Call(ctx, act.Host, q)
}

// MigrationProgress returns the source's last report on a migration, or an empty one.
func (ac *Actions) MigrationProgress(vm haven.VMID, n int) haven.MigrationReport {
	ac.progressMu.Lock()
	defer ac.progressMu.Unlock()
	if r := ac.progress[vm]; r.N == n {
		return r
	}
	return haven.MigrationReport{}
}
