// Package inventory keeps the latest list of this host's VMs, its load and its capabilities.
package inventory

import (
	"log/slog"

	"github.com/haven-ha/haven/internal/obs"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Hypervisor Source
	Log        *slog.Logger

	Throttle *obs.Throttle

	// ReportSoon triggers an early report to the master. It is called only once all parts exist.
	ReportSoon func()
}

// Capabilities keeps track of what this host offers to VMs: CPU models, machine types and
// networks.
type Capabilities struct {
	d *Deps

	Cache *CapabilityCache
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Capabilities {
	return &Capabilities{d: &d, Cache: newCapabilityCache()}
}
