package setup

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/netx/bmckey"
)

// The longest user name and password of IPMI 2.0.
const (
	maxIPMIUser     = 16
	maxIPMIPassword = 20
)

// defaultDriver returns the driver that later hosts try first: IPMI, unless the account rules it out.
func (p Plan) defaultDriver() string {
	if p.BMCPin != "" && (len(p.BMCUser) > maxIPMIUser || len(p.BMCPassword.Reveal()) > maxIPMIPassword) {
		return "redfish"
	}
	return "ipmi"
}

// tryPlanOrRedfish is tryPlan, and adds a pin to the plan if that would help and the operator accepts
// it: IPMI does not answer, or the plan is valid only for Redfish, as with an https address.
func (h *Host) tryPlanOrRedfish(ctx context.Context, p *Plan) (*newCluster, doctor.Collected, error) {
	c, seen, failure := h.tryPlan(ctx, *p)
	var silent *client.DeviceStatus
	if failure == nil && !slices.Contains(h.Ignore, checkBMC) {
		silent = silentIPMI(c, seen)
	}
	if c != nil && silent == nil {
		return c, seen, failure
	}
	addr, ok := h.redfishAddress(*p)
	if !ok {
		return c, seen, failure
	}
	h.Progress("Trying Redfish at " + addr.String() + ".")
	pin, err := bmckey.Probe(ctx, h.DialBMC, addr)
	switch {
	case err != nil && silent != nil:
		silent.Detail += ", and " + err.Error()
		return c, seen, nil
	case err != nil:
		return nil, seen, fmt.Errorf("%w; check the BMC's address. Without a Redfish pin: %w", err, failure)
	}
	if err := p.AcceptKey(client.BMCKey{Address: addr.String(), Pin: pin}); err != nil {
		return nil, seen, err
	}
	p.BMCPin = pin
	return h.tryPlan(ctx, *p)
}

// silentIPMI returns the test of this host's BMC if it did not answer IPMI, or nil.
func silentIPMI(c *newCluster, seen doctor.Collected) *client.DeviceStatus {
	for _, host := range seen.Devices {
		for i, d := range host.Devices {
			if d.Device == bmcDevice && d.Failed == failureUnreachable && c.config.Hosts[c.id].Fencing.Devices[bmcDevice].Driver == "ipmi" {
				return &host.Devices[i]
			}
		}
	}
	return nil
}

// redfishAddress returns where the plan would use Redfish if it had a pin, or false if it would not.
func (h *Host) redfishAddress(p Plan) (netip.AddrPort, bool) {
	if p.AcceptKey == nil || p.BMC == "" || p.BMCPin != "" || slices.Contains(p.Set, bmcKey+".driver=ipmi") {
		return netip.AddrPort{}, false
	}
	p.BMCPin = bmckey.Placeholder
	c, err := h.buildCluster(p)
	if err != nil {
		return netip.AddrPort{}, false
	}
	bmc := c.config.Hosts[c.id].Fencing.Devices[bmcDevice]
	return netip.AddrPortFrom(bmc.Address, uint16(bmc.Port)), bmc.Driver == "redfish"
}
