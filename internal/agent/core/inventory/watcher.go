package inventory

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Timings for reading this host's VMs.
const (
	inventoryEvery   = 500 * time.Millisecond // polling; libvirt events trigger extra reads
	inventoryTimeout = 2 * time.Second        // bounds a call to a hung libvirt
	MaxAge           = 2 * time.Second        // an older inventory makes a heartbeat's VM list incomplete

	pausePerHundred = 25 * time.Millisecond // see pauseAfter
)

// Source is the part of libvirt that describes this host and its VMs.
type Source interface {
	Inventory(ctx context.Context) (haven.Inventory, error)
	Load(inv haven.Inventory) (haven.HostLoad, error)
	Capabilities(ctx context.Context) (haven.HostCapabilities, error)
	Hints() <-chan struct{}
}

// Poller is a Source that has a cheaper way to detect that nothing changed.
type Poller interface {
	Poll(ctx context.Context) (haven.Inventory, error)
}

// Watcher keeps the latest inventory of this host.
type Watcher struct {
	hyp  Source
	host haven.HostID
	boot haven.BootID

	writers      *Writers // nil unless TrackWriters was called
	backingFiles *Writers // nil unless TrackBackingFiles was called
	usage        atomic.Pointer[usage.Report]

	mu                sync.Mutex
	latest            haven.Inventory
	sha               string
	readStartedAt     time.Time
	load              haven.HostLoad
	loadUnknownReason string
	changed           chan struct{}
	runningSince      map[haven.VMID]time.Time // when each VM was first seen running
	migratedAway      haven.Departures
	expected          map[haven.VMID]expectedArrival
	sums              map[haven.VMID]haven.DiskSum // of the latest complete inventory
	copying           []haven.VMID                 // likewise
	sumsAt            time.Time                    // when its read started
	sumsChangedAt     time.Time                    // when they last changed
}

// NewWatcher returns a watcher whose inventory is incomplete until the first read. On a witness hyp is
// nil.
func NewWatcher(hyp Source, host haven.HostID, boot haven.BootID) *Watcher {
	w := &Watcher{
		hyp: hyp, host: host, boot: boot, changed: make(chan struct{}),
		runningSince: map[haven.VMID]time.Time{}, expected: map[haven.VMID]expectedArrival{},
	}
	w.Set(haven.Inventory{Host: host, Boot: boot, Why: "not read yet"}, time.Time{})
	return w
}

// Run polls until ctx ends. A hint from the source triggers an early read.
func (w *Watcher) Run(ctx context.Context) {
	if w.hyp == nil {
		w.Set(haven.Inventory{Host: w.host, Boot: w.boot, Complete: true}, time.Now())
		return
	}
	tick := time.NewTicker(inventoryEvery)
	defer tick.Stop()
	poll := w.hyp.Inventory
	if p, ok := w.hyp.(Poller); ok {
		poll = p.Poll
	}
	for {
		inv := w.read(ctx, poll)
		if pause := pauseAfter(inv); pause > 0 {
			sleep.For(ctx, pause)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-w.hyp.Hints():
		}
	}
}

// pauseAfter returns the least time between two polls. Each new inventory is also hashed, reported and evaluated in
// full, so a host with hundreds of VMs and frequent events would otherwise keep itself and the master busy.
func pauseAfter(inv haven.Inventory) time.Duration {
	hundreds := time.Duration(len(inv.VMs) / 100)
	return min(hundreds*pausePerHundred, inventoryEvery/2)
}

// Refresh reads the inventory now and returns within inventoryTimeout. If libvirt does not answer, the
// inventory is incomplete and gives the reason.
func (w *Watcher) Refresh(ctx context.Context) haven.Inventory {
	if w.hyp == nil {
		return haven.Inventory{Host: w.host, Boot: w.boot, Complete: true}
	}
	return w.read(ctx, w.hyp.Inventory)
}

func (w *Watcher) read(ctx context.Context, list func(context.Context) (haven.Inventory, error)) haven.Inventory {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	begun := time.Now()
	inv, err := list(ctx)
	if err != nil {
		inv.Complete, inv.Why = false, err.Error()
	}
	inv.Host, inv.Boot = w.host, w.boot
	inv.VMs = w.restoreMigratedReason(inv.VMs)
	if w.writers != nil {
		inv.Writers = w.writers.updateVMs(inv, begun)
	}
	if w.backingFiles != nil {
		w.backingFiles.updateVMs(inv, begun)
		inv.BackingFiles, inv.BackingUnknown = w.backingFiles.knownAndMissing()
	}
	if err == nil || !errors.Is(ctx.Err(), context.Canceled) {
		w.Set(inv, begun)
	}
	inv.Departed, _ = w.MigratedAway()
	return inv
}

// Set stores an inventory whose read started at begun, unless a later read is already stored.
func (w *Watcher) Set(inv haven.Inventory, begun time.Time) {
	var err error
	var load haven.HostLoad
	why := ""
	if w.hyp != nil && begun.IsZero() {
		// Otherwise a host that just booted would seem full, and its own VMs would be placed elsewhere.
		why = "free capacity is not known yet"
	} else if w.hyp != nil {
		if load, err = w.hyp.Load(inv); err != nil {
			why = "cannot read free capacity: " + err.Error()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if begun.Before(w.readStartedAt) {
		return // an older read that finished late
	}
	w.readStartedAt, w.load, w.loadUnknownReason = begun, load, why
	if inv.Complete {
		w.sumsAt = begun
	}
	if !inv.Equal(w.latest) {
		w.trackDisks(inv, begun)
		w.trackRunning(inv, time.Now()) // A read can begin long before the start that it waits for.
		w.recordArrivals(inv)
		w.migratedAway = w.migratedAway.After(w.latest, inv)
		inv.Departed = w.migratedAway
		w.latest, w.sha = inv, evidence.Fingerprint(inv)
		close(w.changed)
		w.changed = make(chan struct{})
	}
}

// trackDisks keeps the disk checksums and block copies of the latest complete inventory.
func (w *Watcher) trackDisks(inv haven.Inventory, begun time.Time) {
	sums, copying := inv.DiskSums(), inv.CopyingVMs()
	unchanged := maps.Equal(sums, w.sums) && slices.Equal(copying, w.copying)
	if inv.Complete && !unchanged {
		w.sums, w.copying = sums, copying
		w.sumsChangedAt = begun
	}
}

// trackRunning records when each VM was first seen running. A VM whose state is unknown keeps its entry.
func (w *Watcher) trackRunning(inv haven.Inventory, at time.Time) {
	for _, info := range inv.VMs {
		switch info.State {
		case haven.VMRunning, haven.VMMigrating:
			if w.runningSince[info.ID].IsZero() {
				w.runningSince[info.ID] = at
			}
		case haven.VMUnknown:
		case haven.VMPaused, haven.VMIncoming, haven.VMStopping, haven.VMShutOff, haven.VMCrashed:
			delete(w.runningSince, info.ID)
		}
	}
	for id := range w.runningSince {
		if inv.Has(id) == haven.No {
			delete(w.runningSince, id)
		}
	}
}

// RunningSince returns when a VM was first seen running, or zero if it is not running.
func (w *Watcher) RunningSince(id haven.VMID) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.runningSince[id]
}

// Get returns the latest inventory, its fingerprint, when its read started, and a channel that is closed
// when the inventory changes.
func (w *Watcher) Get() (haven.Inventory, string, time.Time, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest, w.sha, w.readStartedAt, w.changed
}

// Name returns the name of a VM on this host, for a log line, or its UUID if it is not listed.
func (w *Watcher) Name(id haven.VMID) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if vm, ok := w.latest.Find(id); ok {
		return vm.Name
	}
	return string(id)
}

// CurrentLoad returns the host's load, and the reason if it is unknown.
func (w *Watcher) CurrentLoad() (haven.HostLoad, string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.load, w.loadUnknownReason
}

// Running returns the VMs on this host, for the heartbeat, and whether the list is complete and fresh.
func (w *Watcher) Running() ([]haven.VMID, bool) {
	inv, _, begun, _ := w.Get()
	var ids []haven.VMID
	seen := make(map[haven.VMID]bool, len(inv.VMs))
	for _, info := range inv.VMs {
		if info.State.Present() && !seen[info.ID] {
			seen[info.ID] = true
			ids = append(ids, info.ID)
		}
	}
	for _, id := range inv.Processes {
		if !seen[id] {
			seen[id] = true
			ids = append(ids, id)
		}
	}
	return ids, inv.Complete && time.Since(begun) < MaxAge
}

// MigratedAway returns the VMs that recently migrated away, and whether another one may be leaving.
func (w *Watcher) MigratedAway() (haven.Departures, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.migratedAway, w.migratedAway.Misses(w.latest)
}

// DiskSums returns the disk checksums for the heartbeat, given the host's present uptime.
func (w *Watcher) DiskSums(uptime time.Duration) haven.DiskSums {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sumsAt.IsZero() {
		return haven.DiskSums{}
	}
	return haven.DiskSums{Uptime: uptime - time.Since(w.sumsAt), VMs: w.sums, Copying: w.copying}
}

// DisksChangedWithin reports whether the disk checksums have changed that recently.
func (w *Watcher) DisksChangedWithin(d time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.sumsChangedAt) < d
}
