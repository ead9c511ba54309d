package libvirt

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func withInterface(kind, content string) string {
	nic := "<interface type='" + kind + "'><mac address='52:54:00:00:00:AB'/>" + content + "</interface>"
	return string(libvirttest.DomainXML("", nic))
}

func TestLiveInterfaces(t *testing.T) {
	const tap = "<target dev='vnet0'/>"
	bridge := haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}
	lan := haven.GuestNetwork{Kind: haven.NetworkLibvirt, Name: "lan"}
	onLAN := withInterface("network", "<source network='lan'/>")
	for _, tt := range []struct {
		name, full, migratable string
		want                   Interface
	}{
		{
			"bridge", withInterface("bridge", "<source bridge='br0'/>"+tap), "",
			Interface{Network: bridge, Connection: BridgePort, Device: "vnet0", Bridge: "br0"},
		},
		{
			"isolated port", withInterface("bridge", "<source bridge='br0'/><port isolated='yes'/>"+tap), "",
			Interface{Network: bridge, Connection: BridgePort, Device: "vnet0", Bridge: "br0", PortOptions: true},
		},
		{
			"NAT", withInterface("network", "<source network='lan' bridge='virbr0'/>"+tap), onLAN,
			Interface{Network: lan, Connection: NetworkPort, Device: "vnet0", Bridge: "virbr0"},
		},
		{
			"network with a VLAN of Open vSwitch",
			withInterface("bridge", "<source network='lan' bridge='ovs0'/><vlan><tag id='20'/></vlan><virtualport type='openvswitch'/>"+tap), onLAN,
			Interface{Network: lan, Connection: BridgePort, Device: "vnet0", Bridge: "ovs0", OpenVSwitch: true, PortOptions: true},
		},
		{
			"network with macvtap", withInterface("direct", "<source network='lan' dev='eth1' mode='bridge'/><target dev='macvtap0'/>"), onLAN,
			Interface{Network: lan, Connection: Macvtap, Device: "macvtap0"},
		},
		{
			"another switch", withInterface("bridge", "<source bridge='br0'/><virtualport type='midonet'/>"+tap), "",
			Interface{Network: bridge, Connection: UnmanagedPort, Device: "vnet0", Bridge: "br0"},
		},
		{"script", withInterface("ethernet", tap), "", Interface{Connection: UnmanagedPort, Device: "vnet0"}},
		{"vhost-user", withInterface("vhostuser", "<source type='unix' path='/run/v' mode='server'/>"+tap), "", Interface{}},
	} {
		if tt.migratable == "" {
			tt.migratable = tt.full
		}
		tt.want.MAC = "52:54:00:00:00:ab"
		got, known := liveInterfaces(tt.full, tt.migratable)
		if !known || !slices.Equal(got, []Interface{tt.want}) {
			t.Errorf("%s: got %+v, %t, want %+v", tt.name, got, known, tt.want)
		}
	}

	down := withInterface("bridge", "<source bridge='br0'/><link state='down'/>"+tap)
	if got, known := liveInterfaces(down, down); !known || len(got) > 0 {
		t.Errorf("a link that its user has set to down gives %+v, %t", got, known)
	}
	for _, other := range []string{libvirttest.NumberedXML(1), strings.Replace(onLAN, ":AB", ":AC", 1)} {
		if _, known := liveInterfaces(onLAN, other); known {
			t.Errorf("interfaces that changed between the two reads are known: %s", other)
		}
	}
}

func TestInterfacesComeFromTheInventory(t *testing.T) {
	d := libvirttest.Running(1)
	d.XML = withInterface("bridge", "<source bridge='br0'/><target dev='vnet0'/>")
	f := libvirttest.NewFake(t, d)
	stateDir := t.TempDir()
	c := newClient(t, f, func(o *Options) { o.StateDir = stateDir })
	expect := func(when, device string, settled bool) {
		t.Helper()
		got, known := c.Interfaces(libvirttest.VMNumber(1))
		if known != (device != "") || (known && got.List[0].Device != device) || got.Settled != settled {
			t.Errorf("%s: got %+v, %t", when, got, known)
		}
	}
	change := func(edit func()) {
		f.Mu.Lock()
		edit()
		f.Mu.Unlock()
		must.Value(c.Inventory(t.Context()))(t)
	}
	expect("before an inventory", "", false)
	change(func() {})
	expect("running", "vnet0", true)
	must.NoError(t, os.WriteFile(filepath.Join(stateDir, "vm1.xml"), nil, 0o600))
	expect("after a change that no inventory has seen", "vnet0", false)
	change(func() { d.XML = strings.Replace(d.XML, "vnet0", "vnet1", 1) })
	expect("after that change", "vnet1", true)
	change(func() { d.State = int32(lv.DomainPaused) })
	expect("paused", "vnet1", false)
	change(func() { d.Active, d.State = false, int32(lv.DomainShutoff) })
	expect("shut off", "", false)
}
