package inventory

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// Limits for identifying the disks of active VMs.
const (
	identifyTimeout = 3 * time.Second
	identifyAtOnce  = 4
	identifyRetry   = 10 * time.Second
	// identifyAgain is how often disks are identified again although the VM's definition is unchanged. The result
	// also depends on other things, such as restart.shared_paths.
	identifyAgain = 10 * time.Minute
	// identifyWait is how long an answer to the master waits for the disks of a new VM.
	identifyWait = 500 * time.Millisecond
)

// IdentifyFunc returns the writable disks or the backing files of a VM on this host. It must return when ctx
// ends, and may return a partial list together with an error.
type IdentifyFunc func(ctx context.Context, vm haven.VMID) ([]haven.WritableDisk, error)

// Writers keeps the writable disks, or the backing files, of this host's active VMs. It identifies
// them in the background, so that hung storage does not delay the inventory.
type Writers struct {
	identify IdentifyFunc
	wake     chan struct{}

	mu       sync.Mutex
	vms      map[haven.VMID]*writerRecord
	list     []haven.DiskWriter // the disks of all vms, cached; nil after a change
	readAt   time.Time          // of the newest inventory
	progress chan struct{}      // closed after each attempt
}

type writerRecord struct {
	definition string // the digest of the VM's definition
	source     string // changes with the backing chains
	disks      []haven.WritableDisk
	due        time.Time // zero until the first attempt with this definition has ended
	identified bool      // an attempt with this definition has succeeded
}

// TrackWriters makes inventories list writable disks. Call it before the watcher is used, and run
// the result.
func (w *Watcher) TrackWriters(identify IdentifyFunc) *Writers {
	w.writers = newWriters(identify)
	return w.writers
}

// TrackBackingFiles is like TrackWriters for backing files.
func (w *Watcher) TrackBackingFiles(identify IdentifyFunc) *Writers {
	w.backingFiles = newWriters(identify)
	return w.backingFiles
}

func newWriters(identify IdentifyFunc) *Writers {
	return &Writers{identify: identify, wake: make(chan struct{}, 1), vms: map[haven.VMID]*writerRecord{}, progress: make(chan struct{})}
}

// RefreshWithWriters is Refresh, but waits up to identifyWait for the disks of VMs that have just
// started or changed.
func (w *Watcher) RefreshWithWriters(ctx context.Context) haven.Inventory {
	inv := w.Refresh(ctx)
	if w.writers != nil {
		inv.Writers = w.writers.await(ctx)
	}
	return inv
}

// updateVMs updates the set of active VMs from an inventory whose read began at readAt. It schedules new and
// changed VMs for identification, and returns the disks known so far.
func (ws *Writers) updateVMs(inv haven.Inventory, readAt time.Time) []haven.DiskWriter {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if readAt.Before(ws.readAt) {
		return ws.current()
	}
	ws.readAt = readAt
	active := 0
	for _, info := range inv.VMs {
		if !info.State.Present() {
			continue
		}
		active++
		old := ws.vms[info.ID]
		if old != nil && old.definition == info.DefinitionSHA && old.source == info.SourceSHA {
			continue
		}
		if ws.vms[info.ID] = (&writerRecord{definition: info.DefinitionSHA, source: info.SourceSHA}); old != nil {
			ws.vms[info.ID].disks = old.disks
		}
		select {
		case ws.wake <- struct{}{}:
		default:
		}
	}
	// On a busy host, the process table can be as late as libvirt. Nothing then shows that a VM has stopped (P5).
	processesUnknown := !inv.Complete && !inv.Dormant && len(inv.Processes) == 0
	if len(ws.vms) > active && !processesUnknown {
		// While libvirt does not answer, a VM's process shows that it still writes.
		maps.DeleteFunc(ws.vms, func(id haven.VMID, _ *writerRecord) bool {
			info, listed := inv.Find(id)
			return (!listed || !info.State.Present()) && !slices.Contains(inv.Processes, id)
		})
		ws.list = nil
	}
	return ws.current()
}

// current returns the list for an inventory. The caller holds the lock.
func (ws *Writers) current() []haven.DiskWriter {
	if ws.list == nil {
		for _, id := range slices.Sorted(maps.Keys(ws.vms)) {
			for _, disk := range ws.vms[id].disks {
				ws.list = append(ws.list, haven.DiskWriter{VM: id, Disk: disk})
			}
		}
	}
	return ws.list
}

// knownAndMissing returns the disks known so far, and the sorted VMs for which some may be missing.
func (ws *Writers) knownAndMissing() (known []haven.DiskWriter, missing []haven.VMID) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for id, r := range ws.vms {
		if !r.identified {
			missing = append(missing, id)
		}
	}
	slices.Sort(missing)
	return ws.current(), missing
}

// await returns the disks once those of the VMs that are new or changed now have been looked for. VMs that start later
// do not prolong the wait.
func (ws *Writers) await(ctx context.Context) []haven.DiskWriter {
	ctx, cancel := context.WithTimeout(ctx, identifyWait)
	defer cancel()
	ws.mu.Lock()
	pending := ws.dueBy(time.Time{})
	ws.mu.Unlock()
	for {
		ws.mu.Lock()
		pending = slices.DeleteFunc(pending, func(id haven.VMID) bool { return ws.vms[id] == nil || !ws.vms[id].due.IsZero() })
		list, progress := ws.current(), ws.progress
		ws.mu.Unlock()
		if len(pending) == 0 {
			return list
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return list
		}
	}
}

// dueBy returns the VMs that are due by a time, new ones first. The caller holds the lock.
func (ws *Writers) dueBy(t time.Time) (ids []haven.VMID) {
	for id, r := range ws.vms {
		if !r.due.After(t) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b haven.VMID) int { return ws.vms[a].due.Compare(ws.vms[b].due) })
	return ids
}

// Run identifies disks until ctx ends.
func (ws *Writers) Run(ctx context.Context) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	tick := time.NewTicker(identifyRetry)
	defer tick.Stop()
	busy, done := map[haven.VMID]bool{}, make(chan haven.VMID, identifyAtOnce)
	for ctx.Err() == nil {
		ws.mu.Lock()
		for _, id := range ws.dueBy(time.Now()) {
			// Repeated attempts run one at a time, so that hung storage leaves room for new VMs.
			if r := ws.vms[id]; len(busy) == 0 || (r.due.IsZero() && len(busy) < identifyAtOnce && !busy[id]) {
				busy[id] = true
				attempts.Go(func() {
					ws.identifyVM(ctx, id, r)
					done <- id
				})
			}
		}
		ws.mu.Unlock()
		select {
		case id := <-done:
			delete(busy, id)
		case <-ws.wake:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// identifyVM updates one record. After a failure it keeps the disks that were known, and adds new ones.
func (ws *Writers) identifyVM(ctx context.Context, id haven.VMID, r *writerRecord) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	disks, err := ws.identify(ctx, id)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if r.due = time.Now().Add(identifyRetry); err == nil {
		// All VMs become due together, so the reader processes start only once for them.
		r.disks, r.due, ws.list = disks, time.Now().Add(identifyAgain).Truncate(identifyAgain), nil
		r.identified = true
	}
	for _, disk := range disks {
		if !slices.ContainsFunc(r.disks, func(known haven.WritableDisk) bool { return known.Name == disk.Name }) {
			r.disks, ws.list = append(slices.Clip(r.disks), disk), nil
		}
	}
	close(ws.progress)
	ws.progress = make(chan struct{})
}
