package libvirt

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// jobLimit bounds all job queries of one inventory together. For a domain without a job, libvirtd
// answers at once. For a migrating one it asks QEMU, which may hang.
const jobLimit = 500 * time.Millisecond

// describeJob updates a VM's state if it is migrating. If the query times out, the state is unknown:
// the VM is present, but may be leaving. It is not queried again while that query is pending.
func (c *Client) describeJob(ctx context.Context, d lv.Domain, file fileVersion, vm *haven.VMInfo) {
	if activeAndStable(vm) && c.hadNoJob(d, file) {
		return
	}
	op, err := c.jobInStateFile(vm), error(nil)
	if op == unknownJob {
		op, err = c.jobOf(ctx, d)
	}
	c.noteJob(d, file, err == nil && op == noJob)
	switch {
	case err != nil:
		vm.State, vm.Reason = haven.VMUnknown, "its job could not be read"
	case op == lv.DomainJobOperationStrMigrationIn && vm.State == haven.VMPaused:
		vm.State = haven.VMIncoming // Only if paused: a VM that runs has arrived.
	case op == lv.DomainJobOperationStrMigrationOut:
		vm.State = haven.VMMigrating
	case vm.State == haven.VMPaused && vm.Reason == "migration":
		// A migration without a job has lost its peer. This may be the source or the target, and this copy may
		// still run.
		vm.State = haven.VMIncoming
	}
}

// unqueriedJob matches, in a domain's state file, the jobs that libvirt must not be asked about. It logs an error for
// each query about an incoming migration, and answers none before a start has ended.
var unqueriedJob = regexp.MustCompile(`(?m)^  <job [^>]*async='(migration in|start)'`)

// jobInStateFile returns the job of a VM that is starting or migrating here, and otherwise unknownJob.
func (c *Client) jobInStateFile(vm *haven.VMInfo) lv.DomainJobOperation {
	if vm.State != haven.VMPaused && vm.State != haven.VMRunning {
		return unknownJob
	}
	state, _ := os.ReadFile(filepath.Join(c.opts.StateDir, vm.Name+".xml")) // Without it, libvirt is asked.
	switch job := unqueriedJob.FindSubmatch(state); {
	case job == nil:
		return unknownJob
	case string(job[1]) == "start":
		return lv.DomainJobOperationStrStart
	}
	return lv.DomainJobOperationStrMigrationIn
}

// hadNoJob reports whether a domain had no job at the last query, and its state file is unchanged since.
func (c *Client) hadNoJob(d lv.Domain, now fileVersion) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now != (fileVersion{}) && c.jobless[d.UUID] == now
}

// noteJob caches whether a domain has no job, together with its state file from before the query.
func (c *Client) noteJob(d lv.Domain, before fileVersion, none bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if none {
		c.jobless[d.UUID] = before
	} else {
		delete(c.jobless, d.UUID)
	}
}

// The results of a job query if the domain has no job, and if the job is unknown.
const (
	noJob      lv.DomainJobOperation = 0
	unknownJob lv.DomainJobOperation = -1
)

// jobOf returns the operation of a domain's job. It returns noJob for drivers that do not support jobs.
func (c *Client) jobOf(ctx context.Context, d lv.Domain) (lv.DomainJobOperation, error) {
	c.mu.Lock()
	_, asked := c.pendingJobQueries[d.UUID]
	c.pendingJobQueries[d.UUID] = struct{}{}
	c.mu.Unlock()
	if asked {
		return 0, errTimeout
	}
	return callThen(ctx, c.jobs, "read job of "+d.Name, func(_ context.Context, l *lv.Libvirt) (lv.DomainJobOperation, error) {
		return jobOperation(l, d)
	}, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.pendingJobQueries, d.UUID)
	})
}

func jobOperation(l *lv.Libvirt, d lv.Domain) (lv.DomainJobOperation, error) {
	if monitorStuck(l, d) {
		return noJob, nil // The query would wait behind the stuck call, which is not part of a job.
	}
	kind, params, err := l.DomainGetJobStats(d, 0)
	var le lv.Error
	switch {
	case errors.As(err, &le) && lv.ErrorNumber(le.Code) == lv.ErrOperationUnsupported:
		return lv.DomainJobOperationStrMigrationIn, nil // libvirt has migration statistics only on the source.
	case err != nil && FromLibvirt(err):
		return unknownJob, nil // The domain may have stopped since its state was read.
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
	return unknownJob, nil
}
