package vms

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/historysync"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
)

// Histories reads and restores the snapshot and checkpoint metadata of this host's VMs.
type Histories = historysync.Libvirt

// historyMaster reaches the ledger's copies through the current master.
type historyMaster struct{ d *Deps }

func (m historyMaster) Fetch(ctx context.Context, id haven.VMID) (peer.HistoryAnswer, error) {
	master, ok := m.d.Consensus.Master()
	if !ok {
		return peer.HistoryAnswer{}, haven.ErrNotMaster
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	return m.d.Peers.FetchHistory.Call(ctx, master, peer.HistoryRequest{VM: id})
}

func (m historyMaster) Save(ctx context.Context, u peer.HistoryUpdate) error {
	master, ok := m.d.Consensus.Master()
	if !ok {
		return haven.ErrNotMaster
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	_, err := m.d.Peers.SaveHistory.Call(ctx, master, u)
	return err
}

// RunHistorySync replicates, restores and repairs snapshot and checkpoint metadata until ctx ends.
func (mg *Migrations) RunHistorySync(ctx context.Context) {
	tick := time.NewTicker(historysync.Interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			mg.histories.Round(ctx, now, mg.residentVMs())
		}
	}
}

// residentVMs lists the VMs that the ledger gives to this host, unless they are starting or migrating.
func (mg *Migrations) residentVMs() (vms []haven.VMInfo) {
	protected := mg.definitions.protectedVMs()
	if protected == nil {
		return nil
	}
	inv, _, _, _ := mg.d.Inventory.Get()
	for _, vm := range *protected {
		info, _ := inv.Find(vm.VM)
		class := info.StateClass()
		idle := class == haven.ClassStopped || (info.State == haven.VMShutOff && info.Reason == "") || (info.State == haven.VMPaused && info.Reason == "user")
		if vm.Here && (info.State == haven.VMRunning || (idle && !mg.definitions.orderPending(vm.VM))) {
			vms = append(vms, info)
		}
	}
	return vms
}

// withHistory calls migrate, and takes the VM's snapshots and checkpoints along.
func (mg *Migrations) withHistory(ctx context.Context, q peer.MigrateRequest, log *slog.Logger, migrate func() error) error {
	restore, err := mg.histories.Migrate(ctx, q.VM, migrate)
	if restore {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), FinishTimeout)
		defer cancel()
		if _, err := mg.d.Peers.RestoreHistory.Call(ctx, q.To, peer.FinishMigrationRequest{VM: q.VM, N: q.N}); err != nil {
			log.Warn("the VM's new host has not restored its snapshots and checkpoints yet, and keeps trying", "error", err)
		}
	}
	return err
}

// ServeRestoreHistory restores the snapshots and checkpoints of a VM that the caller migrated here.
func (mg *Migrations) ServeRestoreHistory(ctx context.Context, from haven.HostID, q peer.FinishMigrationRequest) (peer.None, error) {
	if !mg.arrivals.cameFrom(q.VM, q.N, from) {
		return peer.None{}, api.Refused("VM %s did not come from %s by migration %d", q.VM, from, q.N)
	}
	return peer.None{}, mg.histories.Receive(ctx, q.VM, mg.d.Inventory.Name(q.VM))
}

// jobPollInterval is how often a migration asks whether the job that it waits for has ended.
const jobPollInterval = time.Second

// awaitJob waits while a backup or another job keeps the VM from migrating, and reports which.
func (mg *Migrations) awaitJob(ctx context.Context, l *migration) error {
	defer mg.outgoing.change(l, func(l *migration) { l.Report.WaitsFor = "" })
	tick := time.NewTicker(jobPollInterval)
	defer tick.Stop()
	var waited error
	for {
		job, err := mg.d.Histories.Job(ctx, l.request.VM)
		if job != "" {
			waited = fmt.Errorf("it was waiting for its %s", job)
			mg.outgoing.change(l, func(l *migration) { l.Report.WaitsFor = job })
		} else if !errors.Is(err, haven.ErrUnavailable) {
			break // After another error, the migration itself reports what is wrong.
		}
		select {
		case <-ctx.Done():
			return errors.Join(waited, err)
		case <-tick.C:
		}
	}
	if waited == nil {
		return nil
	}
	// Do not migrate a VM that was paused during the wait: only a running VM was chosen for the migration.
	if info, _ := mg.d.Inventory.Refresh(ctx).Find(l.request.VM); info.State != haven.VMRunning {
		return fmt.Errorf("%w, and is no longer running", waited)
	}
	return nil
}
