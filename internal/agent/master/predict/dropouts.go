package predict

import (
	"maps"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// The detector needs a heartbeat store that works without interruption. If a store has failed on a host
// maxDropouts times, each within dropoutWindow of the previous failure, predictions treat it as broken on
// that host even while it works.
const (
	maxDropouts   = 3
	dropoutWindow = 30 * time.Second
)

// dropouts counts the recent failures of stores. The zero value is ready.
type dropouts struct {
	mu   sync.Mutex
	runs map[hostStore]dropoutRun
}

type hostStore struct {
	host  haven.HostID
	store string
}

type dropoutRun struct {
	count  int
	down   bool
	failed time.Time // when it last stopped working
}

// apply records whether each of a host's stores works now. It sets the entries of stores that keep failing
// to No, and reports whether it found such a store.
func (d *dropouts) apply(now time.Time, host haven.HostID, stores map[string]haven.Tri) (flaps bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.runs == nil {
		d.runs = map[hostStore]dropoutRun{}
	}
	for store, works := range stores {
		run := d.runs[hostStore{host, store}]
		if works != haven.Yes && !run.down {
			run.count, run.failed = run.count+1, now
		}
		if run.down = works != haven.Yes; run.count > 0 {
			d.runs[hostStore{host, store}] = run
		}
		if run.count >= maxDropouts {
			stores[store], flaps = haven.No, true
		}
	}
	return flaps
}

// expire forgets the stores that have not failed lately.
func (d *dropouts) expire(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.runs, func(_ hostStore, run dropoutRun) bool { return now.Sub(run.failed) > dropoutWindow })
}
