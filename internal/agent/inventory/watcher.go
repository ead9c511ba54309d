package inventory

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/evidence"
)

// Bounds of looking at the host's own VMs.
const (
	inventoryEvery   = 500 * time.Millisecond // polling; events come on top as hints
	inventoryTimeout = 2 * time.Second        // a hung VM manager costs one call
	MaxAge           = 2 * time.Second        // older ones do not make a beat's list complete
)

// Watcher keeps the latest inventory of this host.
type Watcher struct {
	hyp  Source
	host haven.HostID
	boot haven.BootID

	mu      sync.Mutex
	Latest  haven.Inventory
	sha     string
	begun   time.Time
	load    haven.HostLoad
	loadWhy string
	changed chan struct{}
	runs    map[haven.VMID]time.Time // since when VMs have been seen to run
	left    haven.Departures
}

func NewWatcher(hyp Source, host haven.HostID, boot haven.BootID) *Watcher {
	w := &Watcher{hyp: hyp, host: host, boot: boot, changed: make(chan struct{}), runs: map[haven.VMID]time.Time{}}
	w.Set(haven.Inventory{Host: host, Boot: boot, Why: "not read yet"}, time.Time{})
	return w
}

// Poller is a VM manager that has a cheaper way to find that nothing changed.
type Poller interface {
	Poll(ctx context.Context) (haven.Inventory, error)
}

// Run polls until the context ends. Hints make it look at once.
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
		w.take(ctx, poll)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-w.hyp.Hints():
		}
	}
}

// Refresh takes an inventory now. It comes back within inventoryTimeout; when the
// VM manager does not answer, the inventory is incomplete and says why.
func (w *Watcher) Refresh(ctx context.Context) haven.Inventory {
	if w.hyp == nil {
		return haven.Inventory{Host: w.host, Boot: w.boot, Complete: true}
	}
	return w.take(ctx, w.hyp.Inventory)
}

func (w *Watcher) take(ctx context.Context, read func(context.Context) (haven.Inventory, error)) haven.Inventory {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	begun := time.Now()
	inv, err := read(ctx)
	if err != nil {
		inv.Complete, inv.Why = false, err.Error()
	}
	inv.Host, inv.Boot = w.host, w.boot
	if err == nil || !errors.Is(ctx.Err(), context.Canceled) {
		w.Set(inv, begun)
	}
	return inv
}

func (w *Watcher) Set(inv haven.Inventory, begun time.Time) {
	var err error
	var load haven.HostLoad
	why := ""
	if w.hyp != nil && begun.IsZero() {
		// Else a host that just booted would seem to have no room, and its own VMs would go elsewhere.
		why = "what is free is not known yet"
	} else if w.hyp != nil {
		if load, err = w.hyp.Load(inv); err != nil {
			why = "what is free cannot be told: " + err.Error()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if begun.Before(w.begun) {
		return // a slower, older look
	}
	w.begun, w.load, w.loadWhy = begun, load, why
	if !inv.Equal(w.Latest) {
		w.follow(inv, begun)
		w.left = w.left.After(w.Latest, inv)
		w.Latest, w.sha = inv, evidence.Fingerprint(inv)
		close(w.changed)
		w.changed = make(chan struct{})
	}
}

// follow notes since when VMs run. One of which nothing is said goes on as before.
func (w *Watcher) follow(inv haven.Inventory, at time.Time) {
	for _, info := range inv.VMs {
		switch info.State {
		case haven.VMRunning, haven.VMMigrating:
			if w.runs[info.ID].IsZero() {
				w.runs[info.ID] = at
			}
		case haven.VMUnknown:
		case haven.VMPaused, haven.VMIncoming, haven.VMStopping, haven.VMShutOff, haven.VMCrashed:
			delete(w.runs, info.ID)
		}
	}
	for id := range w.runs {
		if inv.Has(id) == haven.No {
			delete(w.runs, id)
		}
	}
}

// RunningSince is since when a VM has been seen to run; zero when it does not.
func (w *Watcher) RunningSince(id haven.VMID) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.runs[id]
}

// Get returns the latest inventory, its name, when it was begun, and a channel
// that is closed when another one comes.
func (w *Watcher) Get() (haven.Inventory, string, time.Time, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Latest, w.sha, w.begun, w.changed
}

func (w *Watcher) CurrentLoad() (haven.HostLoad, string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.load, w.loadWhy
}

// Running lists the VMs that are on the host, for the beat, and says whether
// the list is whole and fresh.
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

// Departed are the VMs that were migrated away last, and whether another one may be leaving.
func (w *Watcher) Departed() (haven.Departures, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.left, w.left.Misses(w.Latest)
}

// Source is the part of libvirt that describes this host and its VMs.
type Source interface {
	Inventory(ctx context.Context) (haven.Inventory, error)
	Load(inv haven.Inventory) (haven.HostLoad, error)
	Offers(ctx context.Context) (haven.HostOffers, error)
	Hints() <-chan struct{}
}
