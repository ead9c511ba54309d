package guestobserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Addresses in the tests.
const (
	guestMAC     = "52:54:00:00:00:01"
	neighbourMAC = "52:54:00:00:00:02"
	bridgeMAC    = "02:00:00:00:00:b0"
	clientMAC    = "f2:00:00:00:00:c1"
	virtualMAC   = "00:00:5e:00:01:07"
	broadcastMAC = "ff:ff:ff:ff:ff:ff"
)

// testHost is a network namespace with the bridge br0. Only the goroutine that made it is inside.
type testHost struct {
	t       testing.TB
	network *network
	vms     map[haven.VMID]libvirt.VMInterfaces
	local   []string
	log     bytes.Buffer
}

// newTestHost skips the test without the privileges for namespaces, taps and eBPF.
func newTestHost(t testing.TB) *testHost {
	t.Helper()
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip(err)
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Skip(err)
	}
	enterNewNamespace(t)
	tables, err := newAddressTables()
	if err != nil {
		t.Skipf("no privileges for eBPF: %v", err)
	}
	h := &testHost{t: t, vms: map[haven.VMID]libvirt.VMInterfaces{}, local: []string{guestMAC, neighbourMAC}}
	h.network = &network{
		openVSwitch: func(context.Context) (net.Conn, error) { return nil, fs.ErrNotExist },
		service:     func() string { return "libvirtd" },
		log:         slog.New(slog.NewTextHandler(&h.log, nil)),
		addresses:   tables,
	}
	t.Cleanup(func() {
		h.network.close()
		if h.log.Len() > 0 {
			t.Errorf("the observer has logged: %s", &h.log)
		}
	})
	// The host itself must send no frame, and its bridge must pass the made-up packets. Not every kernel has these.
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0)
	_ = os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("0"), 0)
	_ = os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-ip6tables", []byte("0"), 0)
	h.run("ip link add br0 address " + bridgeMAC + " up type bridge mcast_snooping 0")
	return h
}

func enterNewNamespace(t testing.TB) {
	t.Helper()
	runtime.LockOSThread()
	former := must.Value(os.Open("/proc/thread-self/ns/net"))(t)
	t.Cleanup(func() { _ = former.Close() })
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		t.Skipf("no privileges for namespaces: %v", err)
	}
	t.Cleanup(func() {
		must.NoError(t, unix.Setns(int(former.Fd()), unix.CLONE_NEWNET))
		runtime.UnlockOSThread()
	})
}

func (h *testHost) run(script string) {
	h.t.Helper()
	out, err := exec.CommandContext(h.t.Context(), "sh", "-ec", script).CombinedOutput()
	if strings.Contains(string(out), "Unknown device type") || strings.Contains(string(out), "not supported") {
		h.t.Skipf("%s: %s", script, out)
	}
	if err != nil {
		h.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// port is a descriptor whose writes enter the host. The host has handled such a frame when the write returns.
type port int

// openTap creates a tap, or opens another queue of it.
func (h *testHost) openTap(name string) port {
	h.t.Helper()
	fd := must.Value(unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0))(h.t)
	h.t.Cleanup(func() { _ = unix.Close(fd) })
	request := must.Value(unix.NewIfreq(name))(h.t)
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_MULTI_QUEUE)
	must.NoError(h.t, unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	return port(fd)
}

// addGuest creates a VM with a tap on br0, both with the given name.
func (h *testHost) addGuest(name, address string) port {
	h.t.Helper()
	tap := h.openTap(name)
	h.run("ip link set " + name + " master br0 up")
	h.define(name, libvirt.Interface{MAC: address, Connection: libvirt.BridgePort, Device: name, Bridge: "br0"})
	return tap
}

func (h *testHost) define(name string, nic libvirt.Interface) {
	h.vms[haven.VMID(name)] = libvirt.VMInterfaces{Name: name, List: []libvirt.Interface{nic}, Settled: true}
}

// addCard creates the network card eth0, and returns the other end of its cable.
func (h *testHost) addCard() port {
	h.t.Helper()
	h.run("ip link add eth0 type veth peer name cable; ip link set cable up; ip link set eth0 up")
	return h.sendThrough("cable")
}

// sendThrough returns a port whose frames leave through a device.
func (h *testHost) sendThrough(name string) port {
	h.t.Helper()
	fd := must.Value(unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0))(h.t)
	h.t.Cleanup(func() { _ = unix.Close(fd) })
	index := must.Value(net.InterfaceByName(name))(h.t).Index
	must.NoError(h.t, unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: index}))
	return port(fd)
}

func (h *testHost) send(p port, frame []byte) {
	h.t.Helper()
	must.Value(unix.Write(int(p), frame))(h.t)
}

// sample returns the interface of one VM from the next sample.
func (h *testHost) sample(vm haven.VMID) gueststatus.Interface {
	h.t.Helper()
	list := h.network.sample(h.t.Context(), h.vms, parseMACs(h.local))[vm]
	if len(list) != 1 {
		h.t.Fatalf("%s has the interfaces %+v; log: %s", vm, list, &h.log)
	}
	return list[0]
}

// expectTraffic compares the next sample, in the words of describe.
func (h *testHost) expectTraffic(when string, vm haven.VMID, want string) {
	h.t.Helper()
	if got := describe(h.sample(vm)); got != want {
		h.t.Errorf("%s: got %q, want %q", when, got, want)
	}
}

func describe(nic gueststatus.Interface) string {
	var words []string
	if !nic.Watched {
		words = append(words, "unwatched")
	}
	if nic.Traffic.Sent {
		words = append(words, "sent")
	}
	if nic.Traffic.SentARP {
		words = append(words, "ARP")
	}
	for _, p := range nic.Traffic.SentTo {
		words = append(words, fmt.Sprint(p.Family, " to ", p.MAC))
	}
	for _, p := range nic.Traffic.ReceivedFrom {
		words = append(words, fmt.Sprint(p.Family, " from ", p.MAC))
	}
	return strings.Join(words, ", ")
}

// frame returns a frame of 100 bytes, and four more for each tag.
func frame(from, to string, frameType uint16, tags ...uint16) []byte {
	source, _ := net.ParseMAC(from)
	destination, _ := net.ParseMAC(to)
	data := slices.Concat([]byte(destination), source)
	for _, tag := range tags {
		data = binary.BigEndian.AppendUint32(data, unix.ETH_P_8021Q<<16|uint32(tag))
	}
	return append(binary.BigEndian.AppendUint16(data, frameType), make([]byte, 86)...)
}
