package lease

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Helper is the helper's part in the lease. Its heartbeats extend or withdraw the lease as the agent's do, and it
// opens the gate at a master's word while the agent is down. It never begins a lease.
type Helper struct {
	Boot haven.BootID
	Now  func() time.Duration
	// Find returns the shared state, or nil while the host has no gate.
	Find func() *State

	state atomic.Pointer[State]
}

// Run follows the shared state, and shows the agent that the helper uses it, until ctx ends.
func (h *Helper) Run(ctx context.Context) {
	for {
		s := h.Find()
		if h.state.Store(s); s != nil {
			s.RecordHelper(h.Now())
		}
		if !sleep.For(ctx, time.Second) {
			return
		}
	}
}

// State returns the shared state, or nil. h may be nil.
func (h *Helper) State() *State {
	if h == nil {
		return nil
	}
	return h.state.Load()
}

// Reply is the helper's answer to a master that reports the end of leases.
type Reply struct {
	Boot haven.BootID `json:"boot"`
	// InForce is the serial number of the lease that is still in force, or 0.
	InForce uint64 `json:"in_force"`
}

// RecordEnd takes a master's word that the ledger has ended a boot's leases up to a serial number. ok is false if
// the helper has no shared state.
func (h *Helper) RecordEnd(boot haven.BootID, ended uint64) (r Reply, ok bool) {
	s := h.State()
	if s == nil {
		return r, false
	}
	if boot == h.Boot {
		s.RecordEnd(ended)
	}
	if r.Boot = h.Boot; s.InForce() {
		r.InForce = s.Serial()
	}
	return r, true
}
