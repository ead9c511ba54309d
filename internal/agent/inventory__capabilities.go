package agent

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// Bounds of finding out what this host has for VMs. It is cheap but for the first
// time, when the VM manager tries every emulator.
const (
	offersEvery   = 10 * time.Second
	offersTimeout = 30 * time.Second
)

// offering keeps what this host has for VMs.
type offering struct {
	again chan struct{} // asks for a look before it is due

	mu     sync.Mutex
	latest haven.HostOffers
	sha    string // empty before the first look
}

func newOffering() *offering { return &offering{again: make(chan struct{}, 1)} }

// soon has another look made at once: somebody is about to rely on it.
func (o *offering) soon() {
	select {
	case o.again <- struct{}{}:
	default:
	}
}

// set notes what was found, and says whether it is news.
func (o *offering) set(found haven.HostOffers) bool {
	sha := nameOf(found)
	o.mu.Lock()
	defer o.mu.Unlock()
	news := sha != o.sha
	o.latest, o.sha = found, sha
	return news
}

// get returns what the host offers, and its name.
func (o *offering) get() (haven.HostOffers, string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.latest, o.sha
}

// offerLoop finds out what this host has for VMs, apart from all that is urgent. What
// a VM manager that hangs does not tell is taken back, and not called missing (P5).
func (cp *inventoryCapabilities) offerLoop(ctx context.Context) {
	tick := time.NewTicker(offersEvery)
	defer tick.Stop()
	for {
		look, cancel := context.WithTimeout(ctx, offersTimeout)
		found, err := cp.d.Hypervisor.Offers(look)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			cp.d.Throttle.Warn(ctx, cp.d.Log, "offers", "not all is known of what this host has for VMs", "error", err)
		}
		if cp.offering.set(found) {
			cp.d.ReportSoon()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-cp.offering.again:
		}
	}
}
