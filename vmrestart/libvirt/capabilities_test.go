package libvirt

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// fakeWithCapabilities returns a fake with one active network, and a client on a host with network devices.
func fakeWithCapabilities(t *testing.T) (*libvirttest.Fake, *Client) {
	t.Helper()
	f, sys := libvirttest.NewFakeWithCapabilities(t)
	c := New(Options{Socket: f.Socket, Host: "h1", Boot: "b1", SysRoot: sys})
	t.Cleanup(c.Close)
	return f, c
}

func TestHostCapabilitiesAreListedAndCached(t *testing.T) {
	f, c := fakeWithCapabilities(t)
	for range 3 {
		o, err := c.Capabilities(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if want := []string{"microvm", "pc", "pc-i440fx-7.2", "pc-q35-7.2", "q35"}; !slices.Equal(o.MachineTypes, want) {
			t.Errorf("machine types %q, want %q", o.MachineTypes, want)
		}
		if want := []string{"Haswell", "qemu64"}; !slices.Equal(o.CPUModels, want) {
			t.Errorf("CPU models %q, want %q", o.CPUModels, want)
		}
		if want := []string{"bridge:br0", "network:lan"}; !slices.Equal(o.Networks, want) {
			t.Errorf("networks %q, want %q", o.Networks, want)
		}
		if o.QEMU != "7.2.0" || o.Libvirt != "7.2.0" {
			t.Errorf("QEMU %q and libvirt %q, want 7.2.0", o.QEMU, o.Libvirt)
		}
	}
	if n := f.Count(libvirttest.ProcCapabilities); n != 1 {
		t.Errorf("QEMU's capabilities were asked for %d times in a moment", n)
	}
	// Bridges of Open vSwitch are virtual devices without another end.
	net := filepath.Join(c.opts.SysRoot, "class/net")
	for file, text := range map[string]string{"ovs-system/ifindex": "4", "br-int/ifindex": "5", "br-int/iflink": "5", "vethab/ifindex": "7", "vethab/iflink": "8"} {
		_ = os.MkdirAll(filepath.Dir(filepath.Join(net, file)), 0o755)
		if err := os.WriteFile(filepath.Join(net, file), []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if o, err := c.Capabilities(t.Context()); err != nil || !slices.Contains(o.Networks, "bridge:br-int") || slices.Contains(o.Networks, "bridge:vethab") || slices.Contains(o.Networks, "bridge:vnet3") {
		t.Errorf("with Open vSwitch: %q, %v", o.Networks, err)
	}
}

// The flags of ovs0 and ovs-netdev are those of Open vSwitch 3.1 with datapath_type=netdev.
func TestUserspaceOpenVSwitchBridgesAreListed(t *testing.T) {
	_, c := fakeWithCapabilities(t)
	for _, step := range []struct {
		device, flags string
		listed        bool
	}{{"vnet3", "0x5002", false}, {"ovs0", "0x1802", false}, {"ovs-netdev", "0x1802", true}} {
		dir := filepath.Join(c.opts.SysRoot, "class/net", step.device)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "tun_flags"), []byte(step.flags+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := c.Capabilities(t.Context())
		if err != nil || slices.Contains(o.Networks, "bridge:ovs0") != step.listed || slices.Contains(o.Networks, "bridge:vnet3") {
			t.Errorf("after adding %s: %q, %v", step.device, o.Networks, err)
		}
	}
}

// P5: what libvirtd does not report is unknown, not empty. A libvirtd without a network driver has no networks.
func TestUnreportedCapabilitiesAreUnknown(t *testing.T) {
	f, c := fakeWithCapabilities(t)
	f.Fail(libvirttest.ProcNetworks, lv.ErrSystemError, "Failed to connect socket to '/run/libvirt/virtnetworkd-sock'")
	if o, err := c.Capabilities(t.Context()); err == nil || o.Networks != nil || o.MachineTypes == nil {
		t.Errorf("without its network daemon: %+v, %v", o, err)
	}
	f.Fail(libvirttest.ProcNetworks, lv.ErrNoSupport, "this function is not supported by the connection driver")
	if o, err := c.Capabilities(t.Context()); err != nil || !slices.Equal(o.Networks, []string{"bridge:br0"}) {
		t.Errorf("without a driver for networks: %+v, %v", o, err)
	}

	f, c = fakeWithCapabilities(t)
	f.Hang(libvirttest.ProcCapabilities)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if o, err := c.Capabilities(ctx); err == nil || o.MachineTypes != nil || o.CPUModels != nil || o.Networks == nil {
		t.Errorf("while libvirt probes QEMU: %+v, %v", o, err)
	}
}
