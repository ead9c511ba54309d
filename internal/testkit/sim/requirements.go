package sim

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// With Scenario.Datastores, every VM with an even number needs this bridge and this network filter.
// Hosts report their bridges by themselves, and are asked about filters.
const (
	guestBridge = "br0"
	guestFilter = "clean-traffic"
)

func (c *Cluster) withRequirements(xml []byte, n int) []byte {
	filter := ""
	if len(c.s.Datastores) > 0 && n%2 == 0 {
		filter = "<filterref filter='" + guestFilter + "'/>"
	} else if !c.s.GuestNetwork {
		return xml
	}
	return world.WithInterface(xml, VMID(n), guestBridge, filter)
}

// RemoveBridge takes the guests' bridge from a host, or gives it back.
func (c *Cluster) RemoveBridge(h *Host, on bool) {
	c.recordFault(on, h, "lacks the bridge "+guestBridge)
	capabilities := haven.HostCapabilities{Networks: []string{"bridge:" + guestBridge}}
	if on {
		capabilities.Networks = []string{"bridge:other"}
		c.undoOnce(func() { c.RemoveBridge(h, false) })
	}
	h.Machine.Offer(capabilities)
}

// RemoveFilter takes the guests' network filter from a host, or gives it back.
func (c *Cluster) RemoveFilter(h *Host, on bool) {
	c.recordFault(on, h, "lacks the network filter "+guestFilter)
	h.Machine.LackFilters(on)
	if on {
		c.undoOnce(func() { c.RemoveFilter(h, false) })
	}
}
