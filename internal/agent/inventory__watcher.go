package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// Bounds of looking at the host's own VMs.
const (
	inventoryEvery   = 500 * time.Millisecond // polling; events come on top as hints
	inventoryTimeout = 2 * time.Second        // a hung VM manager costs one call
	inventoryFresh   = 2 * time.Second        // older ones do not make a beat's list complete
)

// watcher keeps the latest inventory of this host.
type watcher struct {
	hyp  inventorySource
	host haven.HostID
	boot haven.BootID

	mu      sync.Mutex
	latest  haven.Inventory
	sha     string
	begun   time.Time
	load    haven.HostLoad
	loadWhy string
	changed chan struct{}
	runs    map[haven.VMID]time.Time // since when VMs have been seen to run
	left    haven.Departures
}

func newWatcher(hyp inventorySource, host haven.HostID, boot haven.BootID) *watcher {
	w := &watcher{hyp: hyp, host: host, boot: boot, changed: make(chan struct{}), runs: map[haven.VMID]time.Time{}}
	w.set(haven.Inventory{Host: host, Boot: boot, Why: "not read yet"}, time.Time{})
	return w
}

// poller is a VM manager that has a cheaper way to find that nothing changed.
type poller interface {
	Poll(ctx context.Context) (haven.Inventory, error)
}

// run polls until the context ends. Hints make it look at once.
func (w *watcher) run(ctx context.Context) {
	if w.hyp == nil {
		w.set(haven.Inventory{Host: w.host, Boot: w.boot, Complete: true}, time.Now())
		return
	}
	tick := time.NewTicker(inventoryEvery)
	defer tick.Stop()
	poll := w.hyp.Inventory
	if p, ok := w.hyp.(poller); ok {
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

// fresh takes an inventory now. It comes back within inventoryTimeout; when the
// VM manager does not answer, the inventory is incomplete and says why.
func (w *watcher) fresh(ctx context.Context) haven.Inventory {
	if w.hyp == nil {
		return haven.Inventory{Host: w.host, Boot: w.boot, Complete: true}
	}
	return w.take(ctx, w.hyp.Inventory)
}

func (w *watcher) take(ctx context.Context, read func(context.Context) (haven.Inventory, error)) haven.Inventory {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	begun := time.Now()
	inv, err := read(ctx)
	if err != nil {
		inv.Complete, inv.Why = false, err.Error()
	}
	inv.Host, inv.Boot = w.host, w.boot
	if err == nil || !errors.Is(ctx.Err(), context.Canceled) {
		w.set(inv, begun)
	}
	return inv
}

func (w *watcher) set(inv haven.Inventory, begun time.Time) {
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
	if !inv.Equal(w.latest) {
		w.follow(inv, begun)
		w.left = w.left.After(w.latest, inv)
		w.latest, w.sha = inv, nameOf(inv)
		close(w.changed)
		w.changed = make(chan struct{})
	}
}

// follow notes since when VMs run. One of which nothing is said goes on as before.
func (w *watcher) follow(inv haven.Inventory, at time.Time) {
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

// runningSince is since when a VM has been seen to run; zero when it does not.
func (w *watcher) runningSince(id haven.VMID) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.runs[id]
}

// get returns the latest inventory, its name, when it was begun, and a channel
// that is closed when another one comes.
func (w *watcher) get() (haven.Inventory, string, time.Time, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest, w.sha, w.begun, w.changed
}

func (w *watcher) getLoad() (haven.HostLoad, string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.load, w.loadWhy
}

// running lists the VMs that are on the host, for the beat, and says whether
// the list is whole and fresh.
func (w *watcher) running() ([]haven.VMID, bool) {
	inv, _, begun, _ := w.get()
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
	return ids, inv.Complete && time.Since(begun) < inventoryFresh
}

// departed are the VMs that were migrated away last, and whether another one may be leaving.
func (w *watcher) departed() (haven.Departures, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.left, w.left.Misses(w.latest)
}

// inventorySource is the part of libvirt that describes this host and its VMs.
type inventorySource interface {
	Inventory(ctx context.Context) (haven.Inventory, error)
	Load(inv haven.Inventory) (haven.HostLoad, error)
	Offers(ctx context.Context) (haven.HostOffers, error)
	Hints() <-chan struct{}
}
