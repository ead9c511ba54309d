package libvirt

import (
	"context"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// MigrationPrecheck is the result of a migration's first phase.
type MigrationPrecheck struct {
	// Conclusive is false if a snapshot or job kept libvirt from making its other checks.
	Conclusive bool
	Refusal    error
	Version    uint64 // of libvirt
}

// PrecheckMigration runs the first phase of a migration, in which libvirt makes its checks and asks QEMU for
// its blockers. Without change protection that phase starts no migration job, and needs no end.
// Only one runs at a time, so that hung QEMUs leave a connection for aborting migrations.
func (c *Client) PrecheckMigration(ctx context.Context, id haven.VMID) (MigrationPrecheck, error) {
	const op = "check migration"
	select {
	case c.precheckLock <- struct{}{}:
	case <-ctx.Done():
		return MigrationPrecheck{}, WrapCallError(op, ctx.Err())
	}
	trial, err := callThen(ctx, c.migrationControlConns, op+" "+string(id), func(_ context.Context, l *lv.Libvirt) (trial MigrationPrecheck, err error) {
		d, err := LookupDomain(l, id)
		if err != nil {
			return trial, err
		}
		if trial.Version, err = l.ConnectGetLibVersion(); err != nil {
			return trial, err
		}
		if busy, err := blocksMigrationChecks(l, d); busy || err != nil {
			return trial, err
		}
		_, _, trial.Refusal = l.DomainMigrateBegin3Params(d, nil, uint32(lv.MigrateLive|lv.MigratePeer2peer|lv.MigrateTunnelled))
		if trial.Refusal == nil {
			trial.Conclusive = true
			return trial, nil
		}
		if !HasErrorCode(trial.Refusal, lv.ErrOperationInvalid, lv.ErrOperationUnsupported, lv.ErrNoSupport, lv.ErrMigrateUnsafe) {
			return trial, trial.Refusal
		}
		busy, err := blocksMigrationChecks(l, d) // A job may have begun meanwhile.
		trial.Conclusive = !busy
		return trial, err
	}, func() { <-c.precheckLock })
	return trial, WrapCallError(op, err)
}

// blocksMigrationChecks reports whether libvirt would wait for a VM's monitor, or stop at its snapshots or a job.
func blocksMigrationChecks(l *lv.Libvirt, d lv.Domain) (bool, error) {
	state, _, millis, err := l.DomainGetControlInfo(d, 0)
	control := lv.DomainControlState(state)
	brief := control == lv.DomainControlOccupied && time.Duration(millis)*time.Millisecond < time.Second
	if err != nil || (control != lv.DomainControlOk && !brief) {
		return true, err
	}
	if snapshots, err := l.DomainSnapshotNum(d, 0); snapshots > 0 || err != nil {
		return true, err
	}
	job, err := blockJob(l, d)
	return job != "", err
}
