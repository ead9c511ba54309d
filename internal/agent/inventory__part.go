package agent

import (
	"log/slog"

	"github.com/haven-ha/haven/internal/obs"
)

// inventoryDeps is what this package needs from the host and from other parts of the agent.
type inventoryDeps struct {
	Hypervisor inventorySource
	Log        *slog.Logger

	Throttle *obs.Throttle

	// These come from parts that are built later. They are called only once all parts exist.
	ReportSoon func()
}

// inventoryCapabilities keeps track of what this host offers to VMs: CPU models, machine types and
// networks.
type inventoryCapabilities struct {
	d *inventoryDeps

	offering *offering
}

// newInventoryPart returns the part without starting it. It does no I/O.
func newInventoryPart(d inventoryDeps) *inventoryCapabilities {
	p := &inventoryCapabilities{d: &d}
	p.offering = newOffering()
	return p
}
