package libvirt

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// MigrateOptions say how a VM gets to another host.
type MigrateOptions struct {
	// To is the URI at which this host's libvirtd reaches the target's, such as
	// qemu+tls://h2/system, or qemu+unix:///system?socket=/run/x.sock for a socket
	// that the caller forwards to the target's socket.
	To string
	// Tunnel sends the VM's memory through that connection too. Without, the
	// target's QEMU listens on a port for this host's.
	Tunnel bool
	// Data is where the target's QEMU listens, such as tcp://10.0.0.2 or unix:///run/y.sock,
	// when not tunnelled; empty leaves it to the target's libvirtd, which names its host.
	Data string
	// NVRAM, if set, is the file in which the VM keeps its UEFI variables on the target, in place of its present one.
	NVRAM string
}

// migrateFlags apply to every migration. The VM arrives paused: when the target's last answer is lost,
// libvirt resumes the source without knowing whether the target runs the VM too (P1). Post-copy is
// never used, because the VM would then be lost with either host.
//
// The definition stays at the source, shut off, until SetAside is told that the VM
// has another owner.
const migrateFlags = lv.MigrateLive | lv.MigratePeer2peer | lv.MigratePersistDest |
	lv.MigratePaused | lv.MigrateAbortOnError | lv.MigrateAutoConverge

// A busy guest is slowed by these percentages, a step every second pass. QEMU's own steps take
// twice as many passes to show whether the migration can end.
const (
	firstThrottle = 30
	throttleStep  = 20
)

// abortTimeout bounds the wait for an aborted migration to end. libvirtd gives up on a target that has
// not answered for half a minute.
const abortTimeout = 45 * time.Second

// goneLimit is how long the source is asked whether a VM that arrived is gone.
const goneLimit = 10 * time.Second

// MostMigrations is how many VMs may leave the host at once. Each needs a connection to libvirtd, and
// more would only slow each other down on the link. Further calls of Migrate wait, and that wait
// counts against their deadlines.
const MostMigrations = 2

// moveHold bounds how long a migration keeps its connection.
const moveHold = 12 * time.Hour

// Migrate brings an active VM with its memory to another host, while it runs. After
// success it is gone from this host (see Gone) and is at the target, with the same
// definition, and paused. If it ran before, resume is true, and the target's Resume
// must be called now: nobody else lets it run.
//
// When ctx ends, the migration is aborted and the VM continues here; that takes at most 45 seconds. A
// definite error means that the VM is here, unchanged. ErrOutcomeUnknown means that it may be on
// either host, or still migrating; the inventories of both hosts show which. In both cases a paused
// copy may be left at the target, and the VM runs nowhere but here. While there is such a copy, the
// next attempt returns ErrAlreadyRunning; see Discard.
func (c *Client) Migrate(ctx context.Context, id haven.VMID, o MigrateOptions) (resume bool, err error) {
	const op = "migrate VM"
	if !c.markStarting(id) {
		return false, &Error{Op: op, Kind: ErrOutcomeUnknown, Err: errors.New("an earlier start or migration of it has not ended")}
	}
	waiting, leave := context.WithCancel(context.WithoutCancel(ctx))
	defer leave()
	var stage atomic.Int32
	defer context.AfterFunc(ctx, func() {
		if !stage.CompareAndSwap(stageOpen, stageGivenUp) {
			c.abortUntilEnded(waiting, id)
		}
		leave()
	})()
	resume, err = call(waiting, c.migrationConns, op+" "+string(id), func(_ context.Context, l *lv.Libvirt) (bool, error) {
		mine := false // From send on, this goroutine gives the claim back.
		defer func() {
			if mine {
				c.unmarkStarting(id)
			}
		}()
		return migrate(l, id, o, func() bool { mine = stage.CompareAndSwap(stageOpen, stageSent); return mine })
	})
	stage.CompareAndSwap(stageOpen, stageGivenUp)
	sent := stage.Load() == stageSent
	if !sent {
		c.unmarkStarting(id)
	}
	if err != nil {
		return false, classifyChangeError(op, sent, err)
	}
	if err := c.confirmGoneAfterMigration(ctx, id); err != nil {
		return false, err
	}
	return resume, nil
}

// confirmGoneAfterMigration returns ErrOutcomeUnknown unless a migrated VM is confirmed gone from this host.
func (c *Client) confirmGoneAfterMigration(ctx context.Context, id haven.VMID) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), goneLimit)
	defer cancel()
	gone, err := c.Gone(ctx, id)
	if gone == haven.Yes {
		return nil
	}
	return &Error{Op: "migrate VM", Kind: ErrOutcomeUnknown, Err: errors.Join(errors.New("it was migrated, but is not confirmed gone from this host"), err)}
}

// migrate makes the blocking libvirt call, unless send returns false. ran reports whether the VM was
// running before.
func migrate(l *lv.Libvirt, id haven.VMID, o MigrateOptions, send func() bool) (ran bool, err error) {
	d, err := LookupDomain(l, id)
	if err != nil {
		return false, err
	}
	before, _, err := l.DomainGetState(d, 0)
	if err != nil {
		return false, err
	}
	flags, params := o.arguments()
	if o.NVRAM != "" {
		definitions, err := nvramParams(l, d, o.NVRAM)
		if err != nil {
			return false, err
		}
		params = append(params, definitions...)
	}
	if !send() {
		return false, haven.ErrUnavailable
	}
	_, err = l.DomainMigratePerform3Params(d, lv.OptString{o.To}, params, nil, flags)
	if !answered(err) {
		return lv.DomainState(before) == lv.DomainRunning, err
	}
	// libvirt reported a failure. The failure is definite only if the VM's state is unchanged.
	kind := classify(err)
	after, _, stateErr := l.DomainGetState(d, 0)
	switch {
	case stateErr != nil || after != before:
		kind = ErrOutcomeUnknown
	case errors.Is(kind, ErrOutcomeUnknown), errors.Is(kind, haven.ErrNotFound):
		kind = ErrFailed // Another job was in the way, or it was lost at the target.
	}
	return false, &Error{Op: "migrate VM", Kind: kind, Err: errors.Join(err, stateErr)}
}

func (o MigrateOptions) arguments() (lv.DomainMigrateFlags, []lv.TypedParam) {
	flags := migrateFlags
	params := []lv.TypedParam{
		{Field: lv.MigrateParamAutoConvergeInitial, Value: *lv.NewTypedParamValueInt(firstThrottle)},
		{Field: lv.MigrateParamAutoConvergeIncrement, Value: *lv.NewTypedParamValueInt(throttleStep)},
	}
	if o.Tunnel {
		flags |= lv.MigrateTunnelled
	} else if o.Data != "" {
		params = append(params, lv.TypedParam{Field: lv.MigrateParamURI, Value: *lv.NewTypedParamValueString(o.Data)})
	}
	return flags, params
}

// abortUntilEnded aborts a migration whose context has ended. It repeats the request until Migrate returns,
// because the job may not have begun at first.
func (c *Client) abortUntilEnded(ctx context.Context, id haven.VMID) {
	ctx, cancel := context.WithTimeout(ctx, abortTimeout)
	defer cancel()
	again := time.NewTicker(200 * time.Millisecond)
	defer again.Stop()
	for ctx.Err() == nil {
		if err := c.AbortMigration(ctx, id); err != nil && ctx.Err() == nil {
			c.opts.Log.Debug("migration is not aborted yet", "vm", id, "error", err)
		}
		select {
		case <-again.C:
		case <-ctx.Done():
		}
	}
}

// AbortMigration asks libvirtd to abort a VM's outgoing migration, so that the VM continues here.
// Success means only that libvirtd accepted the request; Migrate returns once the job has ended.
// Without such a migration it does nothing.
func (c *Client) AbortMigration(ctx context.Context, id haven.VMID) error {
	_, err := callOncePerVM(ctx, c, "abort migration", id, func(l *lv.Libvirt, d lv.Domain) (struct{}, error) {
		if job, err := jobOperation(l, d); err != nil || job != lv.DomainJobOperationStrMigrationOut {
			return struct{}{}, err
		}
		return struct{}{}, l.DomainAbortJob(d)
	})
	return err
}

// Progress is how far a migration is. What the VM writes meanwhile is sent again, so
// that Done may grow beyond Total.
type Progress struct {
	Total, Done, Remaining uint64 // bytes
	// Pass counts the passes over the memory, from 1.
	Pass int
	// Throttle is the percentage of its CPU time that QEMU takes from the guest.
	Throttle int
	// GuestStopped is set if the guest is paused or asleep.
	GuestStopped bool
}

// MigrationProgress says how far the migration of a VM away from this host is. It
// returns haven.ErrNotFound when there is none.
func (c *Client) MigrationProgress(ctx context.Context, id haven.VMID) (Progress, error) {
	const op = "read progress of migration"
	return callOncePerVM(ctx, c, op, id, func(l *lv.Libvirt, d lv.Domain) (Progress, error) {
		_, params, err := l.DomainGetJobStats(d, 0)
		if err != nil {
			return Progress{}, err
		}
		numbers := map[string]uint64{}
		for _, p := range params {
			switch v := p.Value.I.(type) {
			case uint64:
				numbers[p.Field] = v
			case int32:
				numbers[p.Field] = uint64(max(v, 0))
			}
		}
		if numbers[lv.DomainJobOperationStr] != uint64(lv.DomainJobOperationStrMigrationOut) {
			return Progress{}, &Error{Op: op, Kind: haven.ErrNotFound}
		}
		state, _, err := l.DomainGetState(d, 0)
		if err != nil {
			return Progress{}, err
		}
		return Progress{
			Total: numbers[lv.DomainJobDataTotal], Done: numbers[lv.DomainJobDataProcessed], Remaining: numbers[lv.DomainJobDataRemaining],
			Pass: int(numbers[lv.DomainJobMemoryIteration]), Throttle: int(numbers[lv.DomainJobAutoConvergeThrottle]),
			GuestStopped: lv.DomainState(state) == lv.DomainPaused || lv.DomainState(state) == lv.DomainPmsuspended,
		}, nil
	})
}

// callOncePerVM runs a call about the jobs, snapshots or checkpoints of a VM. A hung QEMU blocks such a call,
// so each VM may have only one at a time.
func callOncePerVM[T any](ctx context.Context, c *Client, op string, id haven.VMID, fn func(*lv.Libvirt, lv.Domain) (T, error)) (T, error) {
	var none T
	c.mu.Lock()
	_, asked := c.pendingVMCalls[id]
	c.pendingVMCalls[id] = struct{}{}
	c.mu.Unlock()
	if asked {
		return none, &Error{Op: op, Kind: haven.ErrUnavailable, Err: errors.New("an earlier query about it has not been answered")}
	}
	v, err := callThen(ctx, c.migrationControlConns, op+" "+string(id), func(_ context.Context, l *lv.Libvirt) (T, error) {
		d, err := LookupDomain(l, id)
		if err != nil {
			return none, err
		}
		return fn(l, d)
	}, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.pendingVMCalls, id)
	})
	return v, WrapCallError(op, err)
}

// Resume resumes a paused VM, and succeeds if it already runs. A VM that migrated here may be resumed
// only after Migrate at its source has succeeded or handed it over, or when the source reports it as
// shut off with the reason "migrated" (P1). It is not enough that the source is dead or no longer has
// the VM: after a failed migration the VM continued there, so this copy's memory is older than the
// disks.
func (c *Client) Resume(ctx context.Context, id haven.VMID) error {
	const op = "resume VM"
	return c.onPaused(ctx, op, id, func(state lv.DomainState) error {
		if state == lv.DomainRunning {
			return nil
		}
		return &Error{Op: op, Kind: ErrFailed, Err: errors.New("it is not paused")}
	}, func(l *lv.Libvirt, d lv.Domain) error {
		// libvirt would wait for the end of such a job, when nothing is left to resume.
		if job, err := jobOperation(l, d); err == nil && job == lv.DomainJobOperationStrMigrationOut {
			return errors.New("it is being migrated to another host")
		}
		return l.DomainResume(d)
	})
}

// Discard destroys the paused copy that a failed migration left at its target. It succeeds if the VM
// is not there. If the VM runs, it changes nothing and returns ErrAlreadyRunning. As with DestroyCopy,
// the VM at the source keeps access to its files.
func (c *Client) Discard(ctx context.Context, id haven.VMID) error {
	const op = "discard copy of VM"
	err := c.onPaused(ctx, op, id, func(state lv.DomainState) error {
		if state == lv.DomainShutoff || state == lv.DomainCrashed {
			return nil
		}
		return &Error{Op: op, Kind: ErrAlreadyRunning}
	}, func(l *lv.Libvirt, d lv.Domain) error {
		return c.destroyKeepingFiles(ctx, l, d, func() error {
			// Locking took time, in which it may have been resumed, or the caller may have left.
			state, _, err := l.DomainGetState(d, 0)
			if err == nil && lv.DomainState(state) == lv.DomainRunning {
				return &Error{Op: op, Kind: ErrAlreadyRunning}
			}
			return cmp.Or(err, ctx.Err())
		})
	})
	if errors.Is(err, haven.ErrNotFound) {
		return nil
	}
	return err
}

// onPaused calls do if the VM is paused. In any other state it returns the result of otherwise.
func (c *Client) onPaused(ctx context.Context, op string, id haven.VMID, otherwise func(lv.DomainState) error, do func(*lv.Libvirt, lv.Domain) error) error {
	sent, err := c.modifyingCall(ctx, op+" "+string(id), func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := LookupDomain(l, id)
		if err != nil {
			return err
		}
		state, _, err := l.DomainGetState(d, 0)
		if err != nil {
			return err
		}
		if lv.DomainState(state) != lv.DomainPaused {
			return otherwise(lv.DomainState(state))
		}
		if !send() {
			return haven.ErrUnavailable
		}
		return do(l, d)
	})
	return classifyChangeError(op, sent, err)
}
