package views

import (
	"cmp"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// untrackedVM describes an unprotected VM that is on a host in maintenance and not in the ledger. To be
// moved, such a VM must first be enrolled, that is, added to the ledger temporarily. The result's Why says
// why the VM stays on the host, and is empty if the VM is about to be enrolled.
func (vw *Views) untrackedVM(work *ledger.Maintenance, info haven.VMInfo) client.LeftVM {
	why := recovery.WhyNotTrackable(info)
	switch {
	case work.VMs == ledger.MaintenanceLeave:
		why = "it is not protected"
	case why == "" && !work.IncludesUnprotected:
		why = "it is not protected, and an older Haven began this maintenance; repeat 'haven maintenance on' to move it too"
	case why == "" && vw.enrolment.waited(info.ID, work.At) > enrolmentTimeout:
		why = cmp.Or(vw.d.Master.CurrentTerm().ProtectProblems()[info.ID].Why, "its definition is not in the ledger yet")
	}
	return client.LeftVM{VM: info.ID, Name: info.Name, Unprotected: why != "", Why: why}
}

// enrolmentTimeout is how long the enrolment of a host's VMs may take before it is reported to a
// waiting operator.
const enrolmentTimeout = time.Minute

// maxEnrolments bounds the VMs that enrolment remembers.
const maxEnrolments = 1000

// enrolment records when each VM was first shown as about to be enrolled.
type enrolment struct {
	mu    sync.Mutex
	since map[haven.VMID]time.Time
}

// waited returns how long a VM has awaited enrolment in the maintenance that started at begun.
func (b *enrolment) waited(id haven.VMID, begun time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if since, known := b.since[id]; known && !since.Before(begun) {
		return time.Since(since)
	}
	if b.since == nil || len(b.since) >= maxEnrolments {
		b.since = map[haven.VMID]time.Time{}
	}
	b.since[id] = time.Now()
	return 0
}
