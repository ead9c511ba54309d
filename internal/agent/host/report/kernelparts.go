package report

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	kernelPartsInterval = 10 * time.Second
	// kernelPartsMaxAge is the age at which a reading is no longer reported.
	kernelPartsMaxAge = time.Minute
)

// kernelParts holds the latest reading of the parts that the kernel reports.
type kernelParts struct {
	mu      sync.Mutex
	reading bool // a read has not returned yet
	latest  haven.PartReadings
}

// WatchKernelParts calls read periodically for the reports, until ctx ends. A read can hang in a failing disk's
// driver. Nothing waits for it, and no other begins until it has returned.
func (rp *Reporter) WatchKernelParts(ctx context.Context, read func() []haven.Part) {
	k := &rp.kernelParts
	for again := true; again; again = sleep.For(ctx, kernelPartsInterval) {
		if k.begin() {
			go func() { k.end(read()) }()
		}
	}
}

func (k *kernelParts) begin() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	idle := !k.reading
	k.reading = true
	return idle
}

func (k *kernelParts) end(parts []haven.Part) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reading = false
	k.latest = haven.PartReadings{At: time.Now(), Parts: parts}
}

// report returns the latest reading, or nil if there is no recent one.
func (k *kernelParts) report() *peer.KernelParts {
	k.mu.Lock()
	defer k.mu.Unlock()
	age := time.Since(k.latest.At)
	if age > kernelPartsMaxAge {
		return nil
	}
	return &peer.KernelParts{Age: client.MillisOf(age), Parts: k.latest.Parts}
}
