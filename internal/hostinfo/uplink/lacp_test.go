package uplink

import (
	"strings"
	"testing"
)

func TestBondWithoutLACPPartnerIsUnknownButProbed(t *testing.T) {
	const devices = "x bridge/vlan_filtering=0 lower_b.20; b.20 lower_b; b lower_e bonding/mode=802.3ad bonding/slaves=e bonding/ad_aggregator=1 "
	const none, hidden = "bonding/ad_partner_mac=00:00:00:00:00:00", "bonding/ad_partner_mac="
	const member = "; e device bonding_slave/ad_aggregator_id=1 bonding_slave/ad_actor_oper_port_state="
	const up, unknown = "up: e has a carrier [x]", ": b has a carrier, but no LACP partner [x]"
	for _, tt := range []struct{ files, want string }{
		{"bonding/ad_partner_mac=02:00:00:00:00:01" + member + "61", up},
		{none + member + "77", unknown},
		{hidden + member + "61", up},
		{hidden + member + "77", unknown},
		{hidden + member + "N/A", unknown},
		{hidden + member + "61 bonding_slave/ad_aggregator_id=2", unknown},
		{hidden + " bonding/mode=balance-xor" + member + "N/A", up},
		{none + member + "77 carrier=0", "down: e has no carrier"},
		{none + member + "77; b.20 brport/state=4", "down: its port b.20 is not forwarding"},
	} {
		r := Reader{Dir: sysfs(t, devices+tt.files)}
		got := r.Read(t.Context(), "x", 0)
		if !strings.HasPrefix(describe(got), tt.want) || got.MayWork() == strings.HasPrefix(tt.want, "down") {
			t.Errorf("%s: got %q, want %q", tt.files, describe(got), tt.want)
		}
	}
}
