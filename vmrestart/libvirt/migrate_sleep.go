package libvirt

import (
	"context"
	"errors"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// ErrGuestSlept means that a migration was cancelled, because the guest had suspended itself to memory.
var ErrGuestSlept = errors.New("its guest went to sleep during the migration, so Haven cancelled it. " +
	"Turn off sleep in the guest, and migrate it when it is awake")

// unblockPause is the time that an abort gets to end the migration of a guest that has slept, before each attempt
// to unblock it.
const unblockPause = time.Second

// cancelOnSleep cancels a migration as soon as slept is closed, and makes sure that its job ends. It returns when
// ctx ends.
//
// Before version 9, QEMU wakes a sleeping guest for the switch-over, and stops it at once. libvirt ignores that stop,
// because it takes the guest for asleep, and then waits for another one. An abort does not end that wait.
func (c *Client) cancelOnSleep(ctx context.Context, id haven.VMID, slept <-chan struct{}, cancel context.CancelCauseFunc) {
	select {
	case <-slept:
	case <-ctx.Done():
		return
	}
	cancel(ErrGuestSlept)
	for sleep.For(ctx, unblockPause) {
		_, err := callOncePerVM(ctx, c, "unblock migration", id, func(l *lv.Libvirt, d lv.Domain) (struct{}, error) {
			return struct{}{}, unblockMigration(l, d)
		})
		if err != nil && ctx.Err() == nil {
			c.opts.Log.Debug("migration is not unblocked yet", "vm", id, "error", err)
		}
	}
}

// unblockMigration pauses a guest that runs again after its migration was aborted. That is the stop for which
// libvirt waits. libvirt then ends the job, and resumes the guest.
func unblockMigration(l *lv.Libvirt, d lv.Domain) error {
	job, err := jobOperation(l, d)
	if err != nil || job != lv.DomainJobOperationStrMigrationOut {
		return err
	}
	state, _, err := l.DomainGetState(d, 0)
	if err != nil || lv.DomainState(state) != lv.DomainRunning {
		return err
	}
	if err := l.DomainSuspend(d); err != nil {
		return err
	}
	state, reason, err := l.DomainGetState(d, 0)
	jobHadEnded := lv.DomainState(state) == lv.DomainPaused && lv.DomainPausedReason(reason) == lv.DomainPausedUser
	if err != nil || !jobHadEnded {
		return err
	}
	return l.DomainResume(d)
}
