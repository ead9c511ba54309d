package inventory

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
)

// Interval and timeout of reading the host's capabilities. Only the first read is slow, because libvirt
// then probes every emulator.
const (
	capabilitiesInterval = 10 * time.Second
	capabilitiesTimeout  = 30 * time.Second
)

// CapabilityCache caches this host's capabilities.
type CapabilityCache struct {
	refreshRequests chan struct{} // requests an early read

	mu     sync.Mutex
	latest haven.HostCapabilities
	sha    string // empty before the first read
}

// newCapabilityCache returns an empty cache.
func newCapabilityCache() *CapabilityCache {
	return &CapabilityCache{refreshRequests: make(chan struct{}, 1)}
}

// Refresh requests an immediate read, because a caller is about to rely on the result. It does not block.
func (o *CapabilityCache) Refresh() {
	select {
	case o.refreshRequests <- struct{}{}:
	default:
	}
}

// set stores the capabilities and reports whether they changed.
func (o *CapabilityCache) set(found haven.HostCapabilities) bool {
	sha := evidence.Fingerprint(found)
	o.mu.Lock()
	defer o.mu.Unlock()
	changed := sha != o.sha
	o.latest, o.sha = found, sha
	return changed
}

// Get returns the capabilities and their fingerprint.
func (o *CapabilityCache) Get() (haven.HostCapabilities, string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.latest, o.sha
}

// Run reads the capabilities periodically, apart from urgent work, until ctx ends. If libvirt hangs, they
// become unknown rather than missing (P5).
func (cp *Capabilities) Run(ctx context.Context) {
	tick := time.NewTicker(capabilitiesInterval)
	defer tick.Stop()
	for {
		readCtx, cancel := context.WithTimeout(ctx, capabilitiesTimeout)
		found, err := cp.d.Hypervisor.Capabilities(readCtx)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			cp.d.Throttle.Warn(ctx, cp.d.Log, "offers", "cannot read all host capabilities", "error", err)
		}
		if cp.Cache.set(found) {
			cp.d.ReportSoon()
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-cp.Cache.refreshRequests:
		}
	}
}
