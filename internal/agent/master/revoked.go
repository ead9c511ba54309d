package master

import (
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

// RevokedBoots remembers when hosts with a revoked storage lease have reported. Such reports are no evidence for
// the detector, but the status needs them to notice a host that fails to reset itself. The zero value is ready.
type RevokedBoots struct {
	mu     sync.Mutex
	byHost map[haven.HostID]revokedBoot
}

type revokedBoot struct {
	boot        haven.BootID
	first, last time.Time
}

// record notes a report, if the answer to it says that the lease is revoked.
func (b *RevokedBoots) record(id peer.Identity, answer peer.LeaseAnswer, now time.Time) {
	if !answer.Revoked {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byHost == nil {
		b.byHost = map[haven.HostID]revokedBoot{}
	}
	seen := b.byHost[id.Host]
	if seen.boot != id.Boot {
		seen = revokedBoot{boot: id.Boot, first: now}
	}
	seen.last = now
	b.byHost[id.Host] = seen
}

// Reports returns the times of the first and the latest report since a boot's lease was revoked, or zero times.
func (b *RevokedBoots) Reports(host haven.HostID, boot haven.BootID) (first, last time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if seen := b.byHost[host]; seen.boot == boot {
		return seen.first, seen.last
	}
	return time.Time{}, time.Time{}
}
