//go:build lab

package vmneeds

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// TestLabNetworkChecksAgreeWithStarts uses a system libvirtd in a network namespace, which may create devices.
func TestLabNetworkChecksAgreeWithStarts(t *testing.T) {
	l, err := lab.New(t.Context(), lab.Config{Hosts: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	h := l.Host(1)
	c := libvirt.New(libvirt.Options{Socket: h.LibvirtSocket(), Host: "h1", Boot: "b", ProcRoot: h.Path("/proc"), SysRoot: h.Path("/sys")})
	t.Cleanup(c.Close)
	n := Needs{Client: c, Files: fileTable{}}
	run := func(argv ...string) {
		t.Helper()
		if out, err := h.Exec(t.Context(), argv...); err != nil {
			t.Fatalf("%v: %v\n%s", argv, err, out)
		}
	}
	define := func(command, xml string) {
		t.Helper()
		if err := os.WriteFile(h.Path("/run/object.xml"), []byte(xml), 0o600); err != nil {
			t.Fatal(err)
		}
		run("virsh", "-c", "qemu:///system", command, "/run/object.xml")
	}
	// check compares the check with a start, or without start only checks.
	check := func(nic, problem string, start bool) {
		t.Helper()
		xml := libvirttest.DomainXML("", nic)
		needs, err := n.Of(t.Context(), xml)
		if err != nil {
			t.Fatal(err)
		}
		if start {
			checkAgainstStart(t, n, xml, needs, problem)
		} else if got := unmetNeeds(t, n, needs, false); got != problem {
			t.Errorf("want problem %q, got %q", problem, got)
		}
	}

	const lan = "<interface type='network'><source network='lan' portgroup='red'/></interface>"
	define("net-create", "<network><name>lan</name><forward mode='bridge'/><bridge name='lan0'/><portgroup name='red'/></network>")
	check(lan, "uses the device lan0, which does not exist", true)
	run("ip", "link", "add", "lan0", "up", "type", "bridge")
	check(lan, "", true)
	// libvirt would start this VM, without the portgroup's VLAN.
	check("<interface type='network'><source network='lan' portgroup='blue'/></interface>", "libvirt network lan has no portgroup blue", false)

	// A network without autostart is inactive after a boot.
	offered := func(name string) bool {
		t.Helper()
		o, err := c.Capabilities(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return slices.Contains(o.Networks, "network:"+name)
	}
	const idle = "<interface type='network'><source network='idle'/></interface>"
	define("net-define", "<network><name>idle</name><forward mode='bridge'/><bridge name='lan0'/></network>")
	if !offered("idle") {
		t.Error("an inactive network is not offered")
	}
	check(idle, "", true)
	run("virsh", "-c", "qemu:///system", "net-destroy", "idle") // It fails unless the network is active.
	if err := n.Prepare(t.Context(), []haven.Need{{Kind: NeedNetwork, Name: "idle"}}); err != nil {
		t.Error(err)
	}
	run("virsh", "-c", "qemu:///system", "net-destroy", "idle")
	// This one cannot start, because its bridge's name is taken.
	define("net-define", "<network><name>clash</name><bridge name='clash0'/></network>")
	run("ip", "link", "add", "clash0", "type", "bridge")
	if err := n.Prepare(t.Context(), []haven.Need{{Kind: NeedNetwork, Name: "clash"}}); !errors.Is(err, libvirt.ErrNoNetwork) || offered("clash") {
		t.Errorf("a network that cannot start: %v, offered %v", err, offered("clash"))
	}

	const tap = "<interface type='ethernet'><target dev='own0' managed='no'/></interface>"
	check(tap, "network device own0 does not exist", true)
	run("ip", "tuntap", "add", "own0", "mode", "tap")
	check(tap, "", true)
	check("<interface type='direct'><source dev='eth9' mode='bridge'/></interface>", "network device eth9 does not exist", true)

	const filtered = "<interface type='bridge'><source bridge='lan0'/><filterref filter='outer'/></interface>"
	check(filtered, "network filter outer is not defined", true)
	define("nwfilter-define", "<filter name='outer'><filterref filter='inner'/></filter>")
	check(filtered, "network filter inner is not defined", true)
	define("nwfilter-define", "<filter name='inner'/>")
	check(filtered, "", false) // A start needs ebtables, which the lab does not install.
}
