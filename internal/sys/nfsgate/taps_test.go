package nfsgate

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// guest is the guest's end of a tap.
type guest struct {
	tap      *netlink.Tuntap
	listener int // a packet socket on the host's end
}

// testEtherType is unassigned, and the same in both byte orders.
const testEtherType = 0x8989

func newGuest(t *testing.T, name string) guest {
	t.Helper()
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Skip(err)
	}
	tap := &netlink.Tuntap{Name: name, Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	must.NoError(t, netlink.LinkAdd(tap))
	must.NoError(t, netlink.LinkSetUp(tap))
	// A socket for one protocol gets a frame only after the filters.
	listener, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	must.NoError(t, err)
	must.NoError(t, unix.Bind(listener, &unix.SockaddrLinklayer{Protocol: testEtherType, Ifindex: tap.Index}))
	return guest{tap: tap, listener: listener}
}

// sends reports whether a frame of the guest reaches the host. A tap delivers it before the write returns.
func (g guest) sends(t *testing.T) bool {
	t.Helper()
	frame := append([]byte{255, 255, 255, 255, 255, 255, 2, 0, 0, 0, 0, 1, testEtherType >> 8, testEtherType & 255}, make([]byte, 50)...)
	_, err := g.tap.Fds[0].Write(frame)
	must.NoError(t, err)
	if _, _, err = unix.Recvfrom(g.listener, frame, unix.MSG_DONTWAIT); errors.Is(err, unix.EAGAIN) {
		return false
	}
	must.NoError(t, err)
	return true
}

// eachTapHook runs a test with the hook that the gate chooses for this kernel, and with the one for old kernels.
func eachTapHook(t *testing.T, test func(t *testing.T, newGate func() *Gate, g guest)) {
	t.Helper()
	inSandbox(t, func(s sandbox) {
		for _, name := range []string{"chosen", "qdisc"} {
			newGate := func() *Gate {
				gate, _ := s.attach(t)
				if name == "qdisc" {
					gate.taps = &ingressQdisc{}
				}
				return gate
			}
			g := newGuest(t, name)
			t.Run(name, func(t *testing.T) { test(t, newGate, g) })
			must.NoError(t, newGate().Remove())
		}
	})
}

func filter(t *testing.T, gate *Gate, guests ...guest) {
	t.Helper()
	var devices []int
	for _, g := range guests {
		devices = append(devices, g.tap.Index)
	}
	must.NoError(t, gate.FilterTaps(t.Context(), devices))
}

func TestFramesAreDroppedOnlyAfterTheDeadline(t *testing.T) {
	eachTapHook(t, func(t *testing.T, newGate func() *Gate, protected guest) {
		gate, other := newGate(), newGuest(t, protected.tap.Name+"2")
		filter(t, gate, protected)
		t.Logf("the hook is %T", gate.taps)
		for deadline, want := range map[int64]bool{0: true, fromNow(t, time.Hour): true, fromNow(t, 0): false} {
			deadlineIn(gate.page.memory).Store(deadline)
			if got := protected.sends(t); got != want {
				t.Errorf("with the deadline %d, a frame passes: %t", deadline, got)
			}
			if !other.sends(t) {
				t.Errorf("with the deadline %d, an unprotected guest is filtered", deadline)
			}
		}
	})
}

func TestTapsFollowProtectionAcrossProcesses(t *testing.T) {
	eachTapHook(t, func(t *testing.T, newGate func() *Gate, a guest) {
		first, b := newGate(), newGuest(t, a.tap.Name+"2")
		deadlineIn(first.page.memory).Store(1)
		expect := func(when string, wantA, wantB bool) {
			t.Helper()
			if gotA, gotB := a.sends(t), b.sends(t); gotA != wantA || gotB != wantB {
				t.Errorf("%s: the guests send: %t and %t", when, gotA, gotB)
			}
		}
		filter(t, first, a, b)
		filter(t, first, a)
		expect("after the second has lost its protection", false, true)
		filter(t, first, a, b)
		first.Close()
		expect("without a process", false, false)

		second := newGate()
		filter(t, second, b)
		expect("after the next process has taken over", true, false)
		must.NoError(t, second.taps.clear(b.tap.Index))
		expect("after the filter was detached", true, true)
		filter(t, second, b)
		expect("after the repair", true, false)
		must.NoError(t, newGate().Remove())
		expect("after the removal", true, true)
	})
}

func TestVanishedTapIsNoError(t *testing.T) {
	eachTapHook(t, func(t *testing.T, newGate func() *Gate, g guest) {
		gate := newGate()
		filter(t, gate, g)
		must.NoError(t, g.tap.Fds[0].Close())
		if _, err := net.InterfaceByIndex(g.tap.Index); err == nil {
			t.Fatal("the tap still exists")
		}
		filter(t, gate, g)
		filter(t, gate)
	})
}

// libvirt deletes the ingress qdisc, adds it again, and adds a u32 filter that matches every frame and ends the search.
func TestBandwidthLimitOfLibvirtWorksBesideTheFilter(t *testing.T) {
	if _, err := exec.LookPath("tc"); err != nil {
		t.Skip(err)
	}
	eachTapHook(t, func(t *testing.T, newGate func() *Gate, g guest) {
		tc := func(line string) (string, error) {
			out, err := exec.CommandContext(t.Context(), "tc", strings.Fields(strings.ReplaceAll(line, "TAP", g.tap.Name))...).CombinedOutput()
			return string(out), err
		}
		gate := newGate()
		deadlineIn(gate.page.memory).Store(1)
		filter(t, gate, g)
		_, _ = tc("qdisc del dev TAP ingress") // libvirt ignores the result too.
		for _, line := range []string{"qdisc add dev TAP ingress", "filter add dev TAP parent ffff: protocol all u32 match u32 0 0 flowid :1"} {
			if out, err := tc(line); err != nil {
				t.Fatalf("tc %s: %v: %s", line, err, out)
			}
		}
		if filter(t, gate, g); g.sends(t) {
			t.Error("libvirt's filter bypasses the deadline")
		}
		must.NoError(t, gate.Remove())
		if out, err := tc("filter show dev TAP parent ffff:"); err != nil || !strings.Contains(out, "u32") || strings.Contains(out, "bpf") {
			t.Errorf("after the removal, the filters are %q: %v", out, err)
		}
	})
}
