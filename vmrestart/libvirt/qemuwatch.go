package libvirt

import (
	"context"
	"maps"
	"slices"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/qemuproc"
)

const (
	// idlePingInterval is the least time between pings of a QEMU whose main thread shows no sign of life, and
	// pingInterval that for the others. A thread can wake up and still not get back to its event loop.
	idlePingInterval = 18 * time.Second
	pingInterval     = 2 * time.Minute
	// pingWait is how long a check waits for a ping. A later check learns from libvirt what became of a slower one.
	pingWait = time.Second
	// maxBlockedPings limits the workers of libvirtd that pings block. A ping of a hung QEMU keeps its worker until
	// QEMU answers or ends, even if the connection is closed.
	maxBlockedPings = 2
	// processListWait is how long a check waits for a scan of the process table that is under way.
	processListWait = 250 * time.Millisecond
)

// QEMUWatch finds out whether the QEMU processes of VMs answer. It looks at each one's main thread, which costs
// almost nothing, and pings its monitor when that leaves a doubt. It is not safe for concurrent use.
type QEMUWatch struct {
	client   *Client
	patience time.Duration
	pids     map[haven.VMID]int
	vms      map[haven.VMID]*watchedQEMU
}

// watchedQEMU is what is known of one run of a VM.
type watchedQEMU struct {
	domain  lv.Domain
	answers haven.Tri
	// thread is its main thread at the last check, or zero if that could not be read.
	thread qemuproc.MainThread
	// stoppedSince is valid while thread.Stopped is set.
	stoppedSince time.Time
	// askedAt is when libvirt last reported the state of its monitor.
	askedAt time.Time
	// blocksWorker is set while a call to it is believed to be waiting in libvirtd.
	blocksWorker bool
}

// WatchQEMU returns a watch for which a QEMU hangs once it has not answered for longer than patience.
func (c *Client) WatchQEMU(patience time.Duration) *QEMUWatch {
	return &QEMUWatch{client: c, patience: patience}
}

// Check reports whether the QEMU of each VM answers, and forgets all other VMs. It is meant to be called every few
// seconds. It leaves out VMs that the latest inventory does not have as active.
func (w *QEMUWatch) Check(ctx context.Context, now time.Time, ids []haven.VMID) map[haven.VMID]haven.Tri {
	w.findProcesses(ctx)
	watched := make(map[haven.VMID]*watchedQEMU, len(ids))
	var due []*watchedQEMU
	for _, id := range ids {
		active, found := w.client.activeDomainOf(id)
		if !found {
			continue
		}
		q := w.vms[id]
		if q == nil || q.domain.ID != active.domain.ID {
			q = &watchedQEMU{domain: active.domain}
		}
		watched[id] = q
		woke := q.noteThread(now, w.mainThread(id))
		switch {
		case q.thread.Stopped && now.Sub(q.stoppedSince) > w.patience:
			q.answers = haven.No
		case q.thread.Stopped, !active.jobless:
			q.answers = haven.Unknown
		case q.needsPing(now, woke):
			due = append(due, q)
		}
	}
	w.vms = watched

	// Those that ctx leaves no time for are the first in the next check.
	slices.SortStableFunc(due, func(a, b *watchedQEMU) int { return a.askedAt.Compare(b.askedAt) })
	for _, q := range due {
		w.ask(ctx, now, q)
	}
	answers := make(map[haven.VMID]haven.Tri, len(watched))
	for id, q := range watched {
		answers[id] = q.answers
	}
	return answers
}

// findProcesses takes the VMs' processes from the latest inventory. While a scan hangs, the known ones stay.
func (w *QEMUWatch) findProcesses(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, processListWait)
	defer cancel()
	vms, err := w.client.procs.Last(ctx)
	if err != nil {
		return
	}
	w.pids = make(map[haven.VMID]int, len(vms))
	for _, pid := range slices.Sorted(maps.Keys(vms)) {
		w.pids[vms[pid]] = pid
	}
}

// mainThread returns the zero value if the thread cannot be read. Pings alone decide then.
func (w *QEMUWatch) mainThread(id haven.VMID) qemuproc.MainThread {
	pid, found := w.pids[id]
	if !found {
		return qemuproc.MainThread{}
	}
	thread, _ := qemuproc.ReadMainThread(w.client.opts.ProcRoot, pid)
	return thread
}

// noteThread records the state of the main thread, and reports whether it has woken up since the last check.
func (q *watchedQEMU) noteThread(now time.Time, thread qemuproc.MainThread) (woke bool) {
	woke = thread.Sleeps != q.thread.Sleeps
	if woke || !q.thread.Stopped {
		q.stoppedSince = now
	}
	if q.thread.Stopped && !thread.Stopped {
		q.answers = haven.Unknown
	}
	q.thread = thread
	return woke
}

func (q *watchedQEMU) needsPing(now time.Time, woke bool) bool {
	switch {
	case q.answers != haven.Yes:
		return true
	case woke:
		return now.Sub(q.askedAt) >= pingInterval
	}
	return now.Sub(q.askedAt) >= idlePingInterval
}

// ask reads the state of a QEMU's monitor, and pings it if no other call is using it.
func (w *QEMUWatch) ask(ctx context.Context, now time.Time, q *watchedQEMU) {
	// This question blocks only when an inventory would, so on the same connection it blocks no further worker.
	op := "read the monitor's state of " + q.domain.Name
	monitor, err := call(ctx, w.client.inventory, op, func(_ context.Context, l *lv.Libvirt) (monitorState, error) {
		return readMonitorState(l, q.domain)
	})
	if err != nil {
		if now.Sub(q.askedAt) >= idlePingInterval {
			q.answers = haven.Unknown
		}
		return
	}
	q.askedAt = now
	q.blocksWorker = monitor.unansweredFor(monitorStuckAfter)
	q.answers = haven.Unknown
	switch {
	case monitor.unansweredFor(w.patience):
		q.answers = haven.No
	case monitor.control == lv.DomainControlOk && w.blockedWorkers() < maxBlockedPings:
		w.ping(ctx, q)
	}
}

func (w *QEMUWatch) blockedWorkers() (n int) {
	for _, q := range w.vms {
		if q.blocksWorker {
			n++
		}
	}
	return n
}

// ping asks QEMU for its I/O threads. That touches no device and no storage, and does not taint the VM.
func (w *QEMUWatch) ping(ctx context.Context, q *watchedQEMU) {
	ctx, cancel := context.WithTimeout(ctx, pingWait)
	defer cancel()
	domains := []lv.Domain{q.domain}
	_, err := call(ctx, w.client.pings, "ping "+q.domain.Name, func(_ context.Context, l *lv.Libvirt) (struct{}, error) {
		_, err := l.ConnectGetAllDomainStats(domains, uint32(lv.DomainStatsIothread), uint32(lv.ConnectGetAllDomainsStatsNowait))
		return struct{}{}, err
	})
	q.blocksWorker = err != nil && !FromLibvirt(err)
	if err == nil {
		q.answers = haven.Yes
	}
}
