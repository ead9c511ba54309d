package lease

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// resetWithoutAgentAfter is how long the helper leaves the reset of a revoked host to the agent, which first shuts
// unprotected VMs down.
const resetWithoutAgentAfter = 75 * time.Second

// Helper is the helper's part in the lease. Its heartbeats extend or withdraw the lease as the agent's do. While the
// agent is down, it opens the gate or resets the host, as a master tells it. It never begins a lease.
type Helper struct {
	Boot haven.BootID
	Now  func() time.Duration
	// Find returns the shared state, or nil while the host has no gate.
	Find  func() *State
	Reset func() error
	Log   *slog.Logger

	state atomic.Pointer[State]
}

// Run follows the shared state, and shows the agent that the helper uses it, until ctx ends.
func (h *Helper) Run(ctx context.Context) {
	resetAt := h.Now() + resetWithoutAgentAfter
	for {
		s, now := h.Find(), h.Now()
		if h.state.Store(s); s != nil {
			s.RecordHelper(now)
		}
		switch {
		case s == nil || !s.Revoked():
			resetAt = now + resetWithoutAgentAfter
		case now >= resetAt:
			resetAt = now + resetWithoutAgentAfter
			h.resetHost()
		}
		if !sleep.For(ctx, time.Second) {
			return
		}
	}
}

func (h *Helper) resetHost() {
	go h.Log.Error("resetting this host, because its storage lease is revoked and the agent has not done so") // The log may block.
	if err := h.Reset(); err != nil {
		h.Log.Error("cannot reset this host; reset it by hand, because an orderly reboot would hang", "error", err)
	}
}

// State returns the shared state, or nil. h may be nil.
func (h *Helper) State() *State {
	if h == nil {
		return nil
	}
	return h.state.Load()
}

// Record is what the ledger has about the leases of one boot. It stays true, so it may arrive late.
type Record struct {
	Boot haven.BootID
	// Ended is the highest serial number that has ended.
	Ended   uint64
	Revoked bool
}

// Reply is the helper's answer to a Record.
type Reply struct {
	Boot haven.BootID `json:"boot"`
	// InForce is the serial number of the lease that is still in force, or 0.
	InForce uint64 `json:"in_force"`
}

// Record applies what a master reports from the ledger. ok is false if the helper has no shared state.
func (h *Helper) Record(record Record) (r Reply, ok bool) {
	s := h.State()
	switch {
	case s == nil:
		return r, false
	case record.Boot != h.Boot:
	case record.Revoked:
		s.RecordRevocation()
	default:
		s.RecordEnd(record.Ended)
	}
	if r.Boot = h.Boot; s.InForce() {
		r.InForce = s.Serial()
	}
	return r, true
}
