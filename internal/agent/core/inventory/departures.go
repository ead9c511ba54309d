package inventory

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// DepartureStore saves which VMs have migrated away from this host. The host's heartbeats list these VMs
// too, but are overwritten after a reboot. The data is on disk when Save returns.
type DepartureStore interface {
	Load() (haven.Departures, error)
	Save(all haven.Departures) error
}

const saveAgainAfter = 5 * time.Second

// RestoreDepartures loads the saved migrations, and returns the loop that saves each change. Call it
// before Run and before the first report.
func (w *Watcher) RestoreDepartures(store DepartureStore, log *slog.Logger) (save func(context.Context)) {
	saved, err := store.Load()
	if err != nil {
		log.Warn("cannot read which VMs migrated away from this host; the next migration replaces the file", "error", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.migratedAway = saved
	return func(ctx context.Context) { w.saveDepartures(ctx, store, saved, log) }
}

func (w *Watcher) saveDepartures(ctx context.Context, store DepartureStore, saved haven.Departures, log *slog.Logger) {
	for warned := false; ctx.Err() == nil; {
		w.mu.Lock()
		left, changed := w.migratedAway, w.changed
		w.mu.Unlock()
		var again <-chan time.Time
		if left != saved {
			err := store.Save(left)
			if err != nil && !warned {
				log.Warn("cannot save which VMs migrated away from this host; check the data directory", "error", err)
			}
			if warned = err != nil; warned {
				again = time.After(saveAgainAfter)
			} else {
				saved = left
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-again:
		}
	}
}

// restoreMigratedReason corrects the shut-off reason of VMs that have migrated away. libvirt changes it from "migrated"
// to "failed" when a later start on this host is refused, and the VM would then seem to have crashed here (P1).
func (w *Watcher) restoreMigratedReason(vms []haven.VMInfo) []haven.VMInfo {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range vms {
		if vm := &vms[i]; vm.State == haven.VMShutOff && vm.Reason == "failed" && w.migratedAway.Has(vm.ID) {
			vms = slices.Clone(vms) // The source may keep its list.
			vms[i].Reason = "migrated"
		}
	}
	return vms
}

// expectedArrival is one of Haven's migrations to this host, whose VM has not been seen here yet.
type expectedArrival struct {
	migration int
	until     time.Time
}

// ExpectArrival announces that a migration may bring a VM here within the given time.
func (w *Watcher) ExpectArrival(id haven.VMID, migration int, within time.Duration) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.expected, func(_ haven.VMID, e expectedArrival) bool { return now.After(e.until) })
	w.expected[id] = expectedArrival{migration: migration, until: now.Add(within)}
}

// recordArrivals adds the expected VMs that have arrived to the list of departures. The caller holds w.mu.
func (w *Watcher) recordArrivals(inv haven.Inventory) {
	for _, id := range slices.Sorted(maps.Keys(w.expected)) {
		if info, listed := inv.Find(id); listed && hasArrived(info) {
			w.migratedAway = w.migratedAway.WithArrival(id, w.expected[id].migration)
			delete(w.expected, id)
		}
	}
}

// hasArrived reports whether a VM has a process here. An incoming migration counts already, because the agent may
// not be running when that ends. If it fails, no departure follows the arrival.
func hasArrived(info haven.VMInfo) bool {
	return info.State.Present() && info.State != haven.VMUnknown
}
