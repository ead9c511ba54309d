package inventory

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/evidence"
)

// Bounds of finding out what this host has for VMs. It is cheap but for the first
// time, when the VM manager tries every emulator.
const (
	OffersEvery   = 10 * time.Second
	OffersTimeout = 30 * time.Second
)

// Offers keeps what this host has for VMs.
type Offers struct {
	again chan struct{} // asks for a look before it is due

	mu     sync.Mutex
	latest haven.HostOffers
	sha    string // empty before the first look
}

func NewOffering() *Offers { return &Offers{again: make(chan struct{}, 1)} }

// Refresh has another look made at once: somebody is about to rely on it.
func (o *Offers) Refresh() {
	select {
	case o.again <- struct{}{}:
	default:
	}
}

// set notes what was found, and says whether it is news.
func (o *Offers) set(found haven.HostOffers) bool {
	sha := evidence.Fingerprint(found)
	o.mu.Lock()
	defer o.mu.Unlock()
	news := sha != o.sha
	o.latest, o.sha = found, sha
	return news
}

// Get returns what the host offers, and its name.
func (o *Offers) Get() (haven.HostOffers, string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.latest, o.sha
}

// Run finds out what this host has for VMs, apart from all that is urgent. What
// a VM manager that hangs does not tell is taken back, and not called missing (P5).
func (cp *Capabilities) Run(ctx context.Context) {
	tick := time.NewTicker(OffersEvery)
	defer tick.Stop()
	for {
		look, cancel := context.WithTimeout(ctx, OffersTimeout)
		found, err := cp.d.Hypervisor.Offers(look)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			cp.d.Throttle.Warn(ctx, cp.d.Log, "offers", "not all is known of what this host has for VMs", "error", err)
		}
		if cp.Offers.set(found) {
			cp.d.ReportSoon()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-cp.Offers.again:
		}
	}
}
