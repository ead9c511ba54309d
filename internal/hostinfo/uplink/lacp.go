package uplink

import (
	"slices"
	"strconv"
	"strings"
)

// lacpDefaulted is LACP_STATE_DEFAULTED: the port has no information from a partner.
const lacpDefaulted = 0x40

const noPartner = " has a carrier, but no LACP partner"

// lacksPartner reports whether a device is an 802.3ad bond that no switch is known to answer. The kernel
// then sends on one member and shows a carrier, but the switch may or may not forward the frames.
func (r *Reader) lacksPartner(bond string) bool {
	if !strings.HasPrefix(r.readAttribute(bond, "bonding/mode"), "802.3ad") {
		return false
	}
	if partner := r.readAttribute(bond, "bonding/ad_partner_mac"); partner != "" {
		return partner == "00:00:00:00:00:00"
	}
	// That file is empty for a reader without CAP_NET_ADMIN. Anybody may read the members' states.
	active := r.readAttribute(bond, "bonding/ad_aggregator")
	return !slices.ContainsFunc(strings.Fields(r.readAttribute(bond, "bonding/slaves")), func(member string) bool {
		state, err := strconv.Atoi(r.readAttribute(member, "bonding_slave/ad_actor_oper_port_state"))
		return err == nil && state&lacpDefaulted == 0 && r.readAttribute(member, "bonding_slave/ad_aggregator_id") == active
	})
}
