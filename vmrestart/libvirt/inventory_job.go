package libvirt

import (
	"context"
	"errors"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// jobLimit bounds what one inventory waits for queries of jobs, in all. A
// domain without a job answers at once; one that is migrating asks its QEMU,
// which may hang, and libvirtd with it.
const jobLimit = 500 * time.Millisecond

// describeJob tells a domain that is migrating from one that runs or is paused.
// A domain whose job is not told in time is unknown: it is there, and may be on
// its way to another host. It is not asked again before it has answered.
func (c *Client) describeJob(ctx context.Context, d lv.Domain, file stateFile, vm *haven.VMInfo) {
	if settled(vm) && c.hadNoJob(d, file) {
		return
	}
	op, err := lv.DomainJobOperationStrMigrationIn, error(nil)
	if !c.migratesIn(vm) {
		op, err = c.jobOf(ctx, d)
	}
	c.noteJob(d, file, err == nil && op == noJob)
	switch {
	case err != nil:
		vm.State, vm.Reason = haven.VMUnknown, "its job could not be read"
	case op == lv.DomainJobOperationStrMigrationIn && vm.State == haven.VMPaused:
		vm.State = haven.VMIncoming // Running, it has arrived, and its job is about to end.
	case op == lv.DomainJobOperationStrMigrationOut:
		vm.State = haven.VMMigrating
	case vm.State == haven.VMPaused && vm.Reason == "migration":
		// A migration without a job has lost one of its ends; of which kind
		// this end is cannot be told, and it may still become the VM.
		vm.State = haven.VMIncoming
	}
}

// hadNoJob says whether a domain had no job, and has begun none since.
func (c *Client) hadNoJob(d lv.Domain, now stateFile) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now != (stateFile{}) && c.jobless[d.UUID] == now
}

// noteJob keeps what a domain's job was when its file was as it was before the question.
func (c *Client) noteJob(d lv.Domain, before stateFile, none bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if none {
		c.jobless[d.UUID] = before
	} else {
		delete(c.jobless, d.UUID)
	}
}

// What the question for a domain's job is answered with when it has none, and when nobody
// can tell.
const (
	noJob     lv.DomainJobOperation = 0
	untoldJob lv.DomainJobOperation = -1
)

// jobOf returns what job the domain is in. Drivers without jobs have none.
func (c *Client) jobOf(ctx context.Context, d lv.Domain) (lv.DomainJobOperation, error) {
	c.mu.Lock()
	_, asked := c.asking[d.UUID]
	c.asking[d.UUID] = struct{}{}
	c.mu.Unlock()
	if asked {
		return 0, errTimeout
	}
	return callThen(ctx, c.jobs, "read job of "+d.Name, func(_ context.Context, l *lv.Libvirt) (lv.DomainJobOperation, error) {
		return jobOperation(l, d)
	}, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.asking, d.UUID)
	})
}

func jobOperation(l *lv.Libvirt, d lv.Domain) (lv.DomainJobOperation, error) {
	kind, params, err := l.DomainGetJobStats(d, 0)
	var le lv.Error
	switch {
	case errors.As(err, &le) && lv.ErrorNumber(le.Code) == lv.ErrOperationUnsupported:
		return lv.DomainJobOperationStrMigrationIn, nil // Numbers of it are known at its source only.
	case err != nil && fromLibvirt(err):
		return untoldJob, nil // It may have ended; its state was read.
	case err != nil:
		return 0, err
	case lv.DomainJobType(kind) == lv.DomainJobNone:
		return noJob, nil
	}
	for _, p := range params {
		if v, ok := p.Value.I.(int32); ok && p.Field == "operation" {
			return lv.DomainJobOperation(v), nil
		}
	}
	return untoldJob, nil
}
