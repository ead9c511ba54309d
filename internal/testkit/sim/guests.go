package sim

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// BreakBridge makes a host cut its guests off while its links stay up. An empty fault repairs it.
func (c *Cluster) BreakBridge(h *Host, f world.BridgeFault) {
	h.Machine.BreakBridge(f)
	if f == "" {
		c.recordFault(false, h, "its bridge passes all frames")
		return
	}
	c.recordFault(true, h, "its bridge "+string(f))
	c.undoOnce(func() { c.BreakBridge(h, "") })
}

// DetachTaps takes the taps of a host's running VMs out of their bridge, or puts them back.
func (c *Cluster) DetachTaps(h *Host, on bool) {
	h.Machine.DetachTaps(on)
	c.recordFault(on, h, "its taps are detached")
	if on {
		c.undoOnce(func() { c.DetachTaps(h, false) })
	}
}

// guestObserver is the view of the guests that one agent has.
type guestObserver struct {
	l *processRun
	*world.GuestObserver
}

func (o guestObserver) Sample(ctx context.Context, vms []haven.VMID, local []string) map[haven.VMID]gueststatus.Sample {
	if o.l.gate(ctx) != nil {
		return nil
	}
	return o.GuestObserver.Sample(ctx, vms, local)
}
