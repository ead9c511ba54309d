package uplink

import (
	"os"
	"os/exec"
	"reflect"
	"slices"
	"testing"
	"time"
)

// bridges has one with NetworkManager's defaults and a device of the host on top, one as libvirt makes it for NAT,
// and one without spanning tree whose uplink has a smaller MTU.
const bridges = `
mount -t sysfs none /sys
ip link add nm type bridge stp_state 1
ip link add eth0 type veth peer name switch0
ip link set eth0 master nm
ip link add mgmt link nm type macvlan
ip link add nat type bridge forward_delay 0
ip link set nat type bridge stp_state 1
ip tuntap add vnet0 mode tap
ip link set vnet0 master nat
ip link add plain type bridge
ip link add eth1 mtu 4000 type veth peer name switch1
ip link set eth1 master plain
ip link set plain mtu 9000
exec "$@"`

func TestSettingsOfRealBridges(t *testing.T) {
	const inside = "HAVEN_TEST_IN_NAMESPACE"
	if os.Getenv(inside) == "" {
		inNamespace := func(command ...string) *exec.Cmd {
			return exec.CommandContext(t.Context(), "unshare", append([]string{"-Urnm", "sh", "-ec", bridges, "sh"}, command...)...)
		}
		if out, err := inNamespace("true").CombinedOutput(); err != nil {
			t.Skipf("needs ip, user namespaces, and bridge, veth, macvlan and tap devices: %v: %s", err, out)
		}
		cmd := inNamespace(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inside+"=yes")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	r := Reader{Dir: "/sys/class/net"}
	got := slices.DeleteFunc(r.ReadSettings([]string{"mgmt"}), func(s Settings) bool { return !s.Bridge })
	want := []Settings{
		{Name: "nat", MTU: 1500, Bridge: true, HasGuests: true, Blocks: 4 * time.Second},
		{Name: "nm", MTU: 1500, Bridge: true, Uplinks: []string{"eth0"}, Blocks: 30 * time.Second, CarriesHost: true},
		{Name: "plain", MTU: 4000, Bridge: true, Uplinks: []string{"eth1"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestSettingsOfOtherDevices(t *testing.T) {
	r := Reader{Dir: sysfs(t, `eth0 mtu=9000 upper_macvtap0; macvtap0 macvtap; eth1 mtu=1500 master; vnet0 mtu=1500 tun_flags;
		mstpd mtu=1500 bridge/stp_state=2 bridge/forward_delay=1500 bridge/vlan_filtering=1`)}
	want := []Settings{{Name: "eth0", MTU: 9000, HasGuests: true}, {Name: "mstpd", MTU: 1500, Bridge: true, VLANFiltering: true}}
	if got := r.ReadSettings(nil); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
