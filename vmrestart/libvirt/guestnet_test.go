package libvirt

import (
	"fmt"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

func TestGuestNetworksAreListedOnceEach(t *testing.T) {
	var d libvirtxml.Domain
	if err := d.Unmarshal(`<domain><devices>
		<interface type='bridge'><source bridge='br0'/><vlan trunk='yes'><tag id='20'/><tag id='30'/></vlan></interface>
		<interface type='bridge'><source bridge='br0'/><vlan><tag id='20'/></vlan></interface>
		<interface type='network'><source network='lan' portgroup='dmz'/></interface>
		<interface type='direct'><source dev='eth1' mode='bridge'/></interface>
		<interface type='user'/></devices></domain>`); err != nil {
		t.Fatal(err)
	}
	const want = "[bridge br0 VLAN 20 bridge br0 VLAN 30 network lan portgroup dmz device eth1]"
	if got := fmt.Sprint(guestNetworks(d.Devices.Interfaces)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestNetworkResolvesToDevicesAndVLAN(t *testing.T) {
	const ovs = `<forward mode='bridge'/><bridge name='ovs0'/><virtualport type='openvswitch'/><vlan><tag id='5'/></vlan>
		<portgroup name='a' default='yes'><vlan><tag id='6'/></vlan></portgroup><portgroup name='b'/>`
	for _, tt := range []struct {
		xml  string
		nic  haven.GuestNetwork
		want string
	}{
		{`<forward mode='nat'/><bridge name='virbr0'/>`, haven.GuestNetwork{}, "{[] 0}"},
		{`<bridge name='virbr1'/>`, haven.GuestNetwork{}, "{[] 0}"},
		{`<forward mode='vepa'><interface dev='eth1'/><interface dev='eth2'/></forward>`, haven.GuestNetwork{}, "{[eth1 eth2] 0}"},
		{ovs, haven.GuestNetwork{}, "{[ovs0] 6}"},
		{ovs, haven.GuestNetwork{PortGroup: "b"}, "{[ovs0] 5}"},
		{ovs, haven.GuestNetwork{VLAN: 7}, "{[ovs0] 7}"},
	} {
		var n libvirtxml.Network
		err := n.Unmarshal("<network>" + tt.xml + "</network>")
		if got := fmt.Sprint(attachmentOf(&n, tt.nic)); err != nil || got != tt.want {
			t.Errorf("%s with %v: got %s, %v; want %s", tt.xml, tt.nic, got, err, tt.want)
		}
	}
}
