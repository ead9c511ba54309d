package guestobserver

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	ipv4 = unix.ETH_P_IP
	ipv6 = unix.ETH_P_IPV6
	arp  = unix.ETH_P_ARP
)

// checkFrames sends each kind of frame from the guest web and from beyond the host.
func checkFrames(h *testHost, guest, cable port) {
	h.t.Helper()
	h.expectTraffic("in the first sample", "web", "unwatched")
	for _, tt := range []struct {
		name  string
		port  port
		frame []byte
		want  string
	}{
		{"IPv4 from a client", cable, frame(clientMAC, guestMAC, ipv4), "IPv4 from " + clientMAC},
		{"IPv6 from a client", cable, frame(clientMAC, guestMAC, ipv6), "IPv6 from " + clientMAC},
		{"tagged IPv4", cable, frame(clientMAC, guestMAC, ipv4, 20), "IPv4 from " + clientMAC},
		{"IPv4 with two tags", cable, frame(clientMAC, guestMAC, ipv4, 20, 30), "IPv4 from " + clientMAC},
		{"an ARP reply", cable, frame(clientMAC, guestMAC, arp), ""},
		{"a neighbour advertisement", cable, frame(clientMAC, guestMAC, ipv6)[:78], ""},
		{"a neighbour solicitation", cable, frame(clientMAC, guestMAC, ipv6)[:86], ""},
		{"a tagged neighbour solicitation", cable, frame(clientMAC, guestMAC, ipv6, 20)[:90], ""},
		{"one with two tags", cable, frame(clientMAC, guestMAC, ipv6, 20, 30)[:94], ""},
		{"flooded IPv4 for another machine", cable, frame(clientMAC, virtualMAC, ipv4), ""},
		{"IPv4 to a client", guest, frame(guestMAC, clientMAC, ipv4), "sent, IPv4 to " + clientMAC},
		{"tagged IPv6 to a client", guest, frame(guestMAC, clientMAC, ipv6, 20), "sent, IPv6 to " + clientMAC},
		{"its own neighbour solicitation", guest, frame(guestMAC, clientMAC, ipv6)[:86], "sent"},
		{"its own broadcast", guest, frame(guestMAC, broadcastMAC, ipv4), "sent"},
		{"an ARP request", guest, frame(guestMAC, broadcastMAC, arp), "sent, ARP"},
		{"QEMU's announcement", guest, frame(guestMAC, broadcastMAC, unix.ETH_P_RARP), ""},
		{"ARP to a local VM", guest, frame(guestMAC, neighbourMAC, arp), "sent"},
		{"IPv4 to a local VM", guest, frame(guestMAC, neighbourMAC, ipv4), "sent"},
		{"IPv4 to the host", guest, frame(guestMAC, bridgeMAC, ipv4), "sent"},
		{"a broadcast", cable, frame(clientMAC, broadcastMAC, ipv4), ""},
	} {
		h.send(tt.port, tt.frame)
		h.expectTraffic(tt.name, "web", tt.want)
	}
}

// newBridgedHost returns a host with the guest web, and an uplink.
func newBridgedHost(t *testing.T) (h *testHost, guest, cable port) {
	t.Helper()
	h = newTestHost(t)
	cable = h.addCard()
	h.run("ip link set eth0 master br0")
	return h, h.addGuest("web", guestMAC), cable
}

func TestFramesOnATap(t *testing.T) {
	h, guest, cable := newBridgedHost(t)
	checkFrames(h, guest, cable)

	h.send(h.openTap("web"), frame(guestMAC, clientMAC, ipv4))
	h.expectTraffic("on a second queue", "web", "sent, IPv4 to "+clientMAC)

	h.send(guest, frame(virtualMAC, "01:00:5e:00:00:12", ipv4))
	h.send(cable, frame(clientMAC, virtualMAC, ipv4))
	h.expectTraffic("for an address of VRRP", "web", "sent, IPv4 from "+clientMAC)

	h.run("ip link set web down; ip link set web up")
	h.send(cable, frame(clientMAC, guestMAC, ipv4))
	h.expectTraffic("after the tap was down", "web", "IPv4 from "+clientMAC)

	for _, watch := range h.network.watches {
		n, _, err := unix.Recvfrom(watch.socket, make([]byte, 100), unix.MSG_DONTWAIT)
		if errors.Is(err, unix.ENETDOWN) { // It reports once that the tap was down.
			n, _, err = unix.Recvfrom(watch.socket, make([]byte, 100), unix.MSG_DONTWAIT)
		}
		if !errors.Is(err, unix.EAGAIN) {
			t.Errorf("%d bytes of a frame have reached the process: %v", n, err)
		}
	}
}

func TestFramesOnAMacvtap(t *testing.T) {
	h := newTestHost(t)
	cable := h.addCard()
	h.run("ip link add link eth0 name macvtap0 address " + guestMAC + " up type macvtap mode bridge")
	h.define("web", libvirt.Interface{MAC: guestMAC, Connection: libvirt.Macvtap, Device: "macvtap0"})
	guest := h.sendThrough("macvtap0") // The kernel sends what QEMU writes in the same way.
	checkFrames(h, guest, cable)

	h.send(guest, frame(guestMAC, "33:33:00:00:00:02", ipv6))
	h.expectTraffic("the host's router solicitation", "web", "")

	h.expectAttached("at first", "web")
	h.run("ip link set eth0 down")
	h.run(h.expectDetached("web", "its interface macvtap0 is on eth0, which is down", "ip link set eth0 up"))
	h.expectAttached("after the repair", "web")
	h.run("ip link del eth0")
	h.expectDetached("web", "its interface macvtap0 no longer exists on the host", "haven vm migrate web")
}

func TestOnlyFramesFromBeyondTheHostCount(t *testing.T) {
	h, _, cable := newBridgedHost(t)
	neighbour, host := h.addGuest("db", neighbourMAC), h.sendThrough("br0")
	if nic := h.sample("web"); !slices.Contains(nic.HostMACs, bridgeMAC) || !slices.IsSorted(nic.HostMACs) {
		t.Errorf("the host's addresses are %v", nic.HostMACs)
	}
	sendLocally := func() {
		h.send(neighbour, frame(neighbourMAC, guestMAC, ipv4))
		h.send(host, frame(bridgeMAC, guestMAC, ipv4))
	}
	sendLocally()
	h.expectTraffic("from a local VM and the host", "web", "")
	sendLocally()
	h.send(cable, frame(clientMAC, guestMAC, ipv4))
	h.expectTraffic("among local frames", "web", "IPv4 from "+clientMAC)

	h.run("ip link set eth0 nomaster")
	if nic := h.sample("web"); len(nic.HostMACs) > 0 {
		t.Errorf("on a routed bridge, frames from %v are said not to count", nic.HostMACs)
	}
	sendLocally()
	h.expectTraffic("on a routed bridge", "web", "IPv4 from "+bridgeMAC)

	h.run("ip link set eth0 master br0")
	h.local = []string{guestMAC}
	h.sample("web")
	h.send(cable, frame(neighbourMAC, guestMAC, ipv4))
	h.expectTraffic("from a VM that has left", "web", "IPv4 from "+neighbourMAC)
}

func TestFrameFromBeforeTheWatchIsNoticed(t *testing.T) {
	h, guest, cable := newBridgedHost(t)
	h.send(cable, frame(clientMAC, broadcastMAC, arp))
	if h.sample("web").SentEarlier {
		t.Error("a frame to the guest counts as one from it")
	}
	h.network.sample(t.Context(), nil, nil)
	h.send(guest, frame(guestMAC, broadcastMAC, arp))
	if !h.sample("web").SentEarlier {
		t.Error("the guest's frame is not noticed")
	}
}

func TestWatchFollowsTheTap(t *testing.T) {
	h, _, cable := newBridgedHost(t)
	sockets := func() int {
		table := must.Value(os.ReadFile("/proc/thread-self/net/packet"))(t)
		return len(slices.DeleteFunc(table, func(b byte) bool { return b != '\n' }))
	}
	before := sockets()
	h.sample("web")
	h.run("ip link del web")
	h.addGuest("web", guestMAC)
	h.expectTraffic("with a new tap of the same name", "web", "unwatched")
	h.send(cable, frame(clientMAC, guestMAC, ipv4))
	h.expectTraffic("on the new tap", "web", "IPv4 from "+clientMAC)
	if got := sockets() - before; got != 1 {
		t.Errorf("one tap has %d sockets", got)
	}
	h.network.sample(t.Context(), nil, nil)
	if got := sockets() - before; got != 0 {
		t.Errorf("%d sockets are left without a VM", got)
	}
}

func (h *testHost) expectAttached(when string, vm haven.VMID) {
	h.t.Helper()
	if nic := h.sample(vm); nic.Attached != haven.Yes || nic.Problem != "" || nic.Fix != "" {
		h.t.Errorf("%s: %+v", when, nic)
	}
}

// expectDetached checks the next sample, and returns the command that it advises.
func (h *testHost) expectDetached(vm haven.VMID, problem, fix string) string {
	h.t.Helper()
	nic := h.sample(vm)
	if nic.Attached != haven.No || nic.Problem != problem || nic.Fix != fix {
		h.t.Errorf("got %+v, want the problem %q and the fix %q", nic, problem, fix)
	}
	return nic.Fix
}

func TestAdvisedCommandAttachesTheTap(t *testing.T) {
	h, _, _ := newBridgedHost(t)
	for _, tt := range []struct{ fault, problem, fix string }{
		{"ip link del br0; ip link add br0 up type bridge", "its interface web is not a port of bridge br0", "ip link set web master br0 up"},
		{"ip link add br1 up type bridge; ip link set web master br1", "its interface web is not a port of bridge br0", "ip link set web master br0 up"},
		{"ip link set web down", "its interface web is down on the host", "ip link set web up"},
		{"ip link set br0 down", "the bridge br0 of its interface web is down", "ip link set br0 up"},
	} {
		h.run(tt.fault)
		h.run(h.expectDetached("web", tt.problem, tt.fix))
		h.expectAttached("after "+tt.fix, "web")
	}
	h.run("ip link del br0")
	const noBridge = "the bridge br0 of its interface web does not exist"
	h.expectDetached("web", noBridge, "")
	h.define("web", libvirt.Interface{
		MAC: guestMAC, Network: haven.GuestNetwork{Kind: haven.NetworkLibvirt, Name: "my net"},
		Connection: libvirt.NetworkPort, Device: "web", Bridge: "br0",
	})
	h.expectDetached("web", noBridge, "virsh net-start 'my net'")
}

func TestDoubtfulAttachmentIsUnknown(t *testing.T) {
	h, _, _ := newBridgedHost(t)
	h.run("ip link set web nomaster")
	paused := h.vms["web"]
	paused.Settled = false
	h.vms["paused"] = paused
	h.define("vhost-user", libvirt.Interface{MAC: guestMAC})
	h.define("script", libvirt.Interface{MAC: guestMAC, Connection: libvirt.UnmanagedPort, Device: "web"})
	h.define("other namespace", libvirt.Interface{MAC: guestMAC, Connection: libvirt.UnmanagedPort, Device: "gone"})
	h.define("no database", libvirt.Interface{MAC: guestMAC, Connection: libvirt.BridgePort, Device: "web", Bridge: "ovs0", OpenVSwitch: true})
	delete(h.vms, "web")
	for vm := range h.vms {
		if nic := h.sample(vm); nic.Attached != haven.Unknown || nic.Problem != "" {
			t.Errorf("%s: %+v", vm, nic)
		}
	}
}

func TestAdviceKeepsTheGuestOnItsVLAN(t *testing.T) {
	for _, tt := range []struct {
		filtersVLANs, portOptions bool
		want                      string
	}{
		{true, true, "systemctl restart virtqemud"},
		{false, true, "systemctl restart virtqemud"},
		{true, false, "haven vm migrate 'a b'"},
	} {
		byName := map[string]*device{
			"vnet0": {index: 1, name: "vnet0", kind: kindTap, up: true},
			"br0":   {index: 2, name: "br0", kind: kindBridge, up: true, filtersVLANs: tt.filtersVLANs},
		}
		w := wiring{byName: byName, service: func() string { return "virtqemud" }}
		nic := libvirt.Interface{Connection: libvirt.BridgePort, Device: "vnet0", Bridge: "br0", PortOptions: tt.portOptions}
		if got := w.attachmentOf(t.Context(), "a b", nic); got.attached != haven.No || got.fix != tt.want {
			t.Errorf("%+v: got %+v", tt, got)
		}
	}
}

func TestBridgeThatFiltersVLANsIsRecognised(t *testing.T) {
	h, _, _ := newBridgedHost(t)
	h.run("ip link set br0 type bridge vlan_filtering 1; ip link set web nomaster")
	h.expectDetached("web", "its interface web is not a port of bridge br0", "haven vm migrate web")
}

func TestPortsOfOpenVSwitch(t *testing.T) {
	h := newTestHost(t)
	// It has ovs0 with the port vnet0, and br-int.
	recorded := must.Value(os.ReadFile("../uplink/testdata/ovsdb.json"))(t)
	h.network.openVSwitch = func(context.Context) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			_, _ = server.Read(make([]byte, 4096))
			_, _ = server.Write(recorded)
		}()
		return client, nil
	}
	h.openTap("vnet0")
	h.run("ip link set vnet0 up")
	nic := libvirt.Interface{MAC: guestMAC, Connection: libvirt.BridgePort, Device: "vnet0", Bridge: "ovs0", OpenVSwitch: true}
	h.define("web", nic)
	h.expectAttached("on its bridge", "web")
	nic.Bridge = "br-int"
	h.define("web", nic)
	h.expectDetached("web", "its interface vnet0 is not a port of bridge br-int", "haven vm migrate web")
}
