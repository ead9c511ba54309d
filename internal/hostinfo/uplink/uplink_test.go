package uplink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
)

// sysfs makes devices from "NAME FILE[=TEXT]...", separated by semicolons. The files are those of the
// kernel's net-sysfs.c, br_sysfs_if.c and bond_sysfs.c.
func sysfs(t *testing.T, devices string) string {
	dir := t.TempDir()
	for device := range strings.SplitSeq(devices, ";") {
		words := strings.Fields(device)
		for _, file := range append([]string{"carrier=1", "ifindex=7", "iflink=7", "brport/state=3"}, words[1:]...) {
			name, text, _ := strings.Cut(file, "=")
			path := filepath.Join(dir, words[0], name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text+"\n"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

func describe(r Result) string {
	return fmt.Sprintf("%s: %s %v %d", r.Carrier, r.Detail, r.Devices, r.VLAN)
}

func TestKernelDevices(t *testing.T) {
	const cards = "good device; dead device carrier=0; vnet0 tun_flags; veth0 iflink=9;"
	const bridge, vlan = "x bridge/vlan_filtering=0 lower_vnet0 ", "lower_b.20; b.20 uevent=DEVTYPE=vlan iflink=3 lower_b; b uevent=DEVTYPE=bond "
	for _, tt := range []struct {
		devices string
		vlan    uint16
		want    string
	}{
		{bridge + "lower_good lower_dead", 0, "up: good has a carrier [x] 0"},
		{bridge + "lower_good", 20, "up: good has a carrier [good] 20"},
		{bridge + "lower_good bridge/vlan_filtering=1", 0, "up: good has a carrier [good] 0"},
		{bridge + "lower_dead lower_veth0", 0, "down: dead has no carrier"},
		{bridge + "lower_veth0", 0, "up: veth0 has a carrier"},
		{bridge + "lower_good; good device brport/state=4", 0, "down: its port good is not forwarding"},
		{bridge + "lower_dummy0; dummy0", 0, "no-uplink: x has no uplink"},
		{bridge + vlan + "lower_good lower_dead", 0, "up: good has a carrier [x] 0"},
		{bridge + vlan + "lower_dead", 0, "down: dead has no carrier"},
		{bridge + vlan + "lower_good lower_dead bonding/active_slave=dead", 0, "down: dead has no carrier"},
		{bridge + vlan + "lower_good carrier=0", 0, "down: b has no carrier"},
		{bridge + vlan + "carrier=0", 0, "down: b has no carrier"},
		{bridge + "lower_veth0 " + vlan + "bonding/slaves carrier=0", 0, "down: b has no carrier"},
		{"x uevent=DEVTYPE=bond lower_good", 0, "up: good has a carrier [x] 0"},
		{"x device carrier=0", 0, "down: x has no carrier"},
		{"other", 0, "missing: x does not exist"},
		{"x; ovs-system", 0, ": cannot read Open vSwitch"},
	} {
		r := Reader{Dir: sysfs(t, cards+tt.devices), OpenVSwitch: func(context.Context) (net.Conn, error) { return nil, fs.ErrNotExist }}
		if got := describe(r.ReadPool(t.Context(), []string{"x"}, tt.vlan)); !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.devices, got, tt.want)
		}
		if got := r.ReadPool(t.Context(), []string{"veth0", "dead"}, 0); got.Carrier != "" {
			t.Errorf("a pool with one dead device is %s", got.Carrier)
		}
	}
}

// testdata/ovsdb.json is the answer of Open vSwitch 3.1 for ovs0 with a bond, a guest, the fake
// bridge vlan30 and a patch port to br-int.
func TestOpenVSwitch(t *testing.T) {
	recorded, err := os.ReadFile("testdata/ovsdb.json")
	if err != nil {
		t.Fatal(err)
	}
	lacp := func(current string) string {
		return strings.ReplaceAll(string(recorded), `"link_state"`, `"lacp_current":`+current+`,"link_state"`)
	}
	for _, tt := range []struct{ bridge, eth1, answer, want string }{
		{"ovs0", "1", lacp("false"), ": eth1 has a carrier, but no LACP partner"},
		{"ovs0", "1", lacp("true"), "up: eth1 has a carrier"},
		{"ovs0", "1", lacp(`["set",[]]`), "up: eth1 has a carrier"},
		{"ovs0", "1", string(recorded), "up: eth1 has a carrier [eth1] 0"},
		{"vlan30", "1", string(recorded), "up: eth1 has a carrier [eth1] 30"},
		{"ovs0", "0", string(recorded), "down: eth1 has no carrier, eth2 has no carrier"},
		{"br-int", "0", string(recorded), ": it leads out through patch ports"},
		{"ovs0", "0", `{"error":"unknown database"}`, ": cannot read Open vSwitch"},
		{"ovs0", "0", `{"result":`, ": cannot read Open vSwitch"}, // It hangs.
	} {
		synctest.Test(t, func(t *testing.T) {
			r := Reader{Dir: sysfs(t, "ovs0; vnet0 tun_flags; eth2 device carrier=0; eth1 device carrier="+tt.eth1)}
			r.OpenVSwitch = func(context.Context) (net.Conn, error) {
				client, server := net.Pipe()
				go func() {
					if json.NewDecoder(server).Decode(new(any)) == nil {
						fmt.Fprint(server, tt.answer)
					}
				}()
				return client, nil
			}
			if got := describe(r.Read(t.Context(), tt.bridge, 0)); !strings.HasPrefix(got, tt.want) {
				t.Errorf("%s: got %q, want %q", tt.bridge, got, tt.want)
			}
		})
	}
}
