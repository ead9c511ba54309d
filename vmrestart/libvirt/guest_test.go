package libvirt

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

const (
	procGetTime   = 337
	procAddresses = 353
)

// P8: a guest that hangs gets one query at a time, and another guest can be queried meanwhile.
func TestHungGuestAgentGetsOneQueryAtATime(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1), libvirttest.Running(2))
	c := New(Options{Socket: f.Socket, Host: "h1", Boot: "b1"})
	t.Cleanup(c.Close)
	f.Fail(procGetTime, lv.ErrAgentUnresponsive, "Guest agent is not responding: QEMU guest agent is not connected")
	if err := c.AskAgent(t.Context(), libvirttest.VMNumber(1)); err == nil {
		t.Error("an agent that is not there answers")
	}
	f.Fail(procGetTime, lv.ErrAgentCommandFailed, "unable to execute QEMU agent command 'guest-get-time': command is blocked")
	if err := c.AskAgent(t.Context(), libvirttest.VMNumber(1)); err != nil {
		t.Errorf("an agent that blocks guest-get-time: %v", err)
	}
	f.Mu.Lock()
	delete(f.Errors, procGetTime)
	f.More = map[uint32]func([]byte) []byte{procGetTime: func([]byte) []byte { return make([]byte, 12) }}
	f.Mu.Unlock()
	if err := c.AskAgent(t.Context(), libvirttest.VMNumber(1)); err != nil {
		t.Error(err)
	}

	entered, release := f.Hang(procGetTime)
	askCtx, giveUp := context.WithCancel(t.Context())
	answer := make(chan error, 1)
	go func() { answer <- c.AskAgent(askCtx, libvirttest.VMNumber(1)) }()
	<-entered // libvirtd has the query now, and its caller gives up.
	giveUp()
	if err := <-answer; err == nil {
		t.Error("a guest that hangs answers")
	}
	asked := f.Count(procGetTime)
	for range 5 {
		if err := c.AskAgent(t.Context(), libvirttest.VMNumber(1)); !errors.Is(err, haven.ErrUnavailable) {
			t.Errorf("asked again: %v", err)
		}
	}
	if n := f.Count(procGetTime); n != asked {
		t.Errorf("a guest that hangs was asked %d times more", n-asked)
	}
	release()
	if err := c.AskAgent(t.Context(), libvirttest.VMNumber(2)); err != nil {
		t.Errorf("another guest: %v", err)
	}
}

// guestNet accepts connections to one address, and records the addresses that were tried.
type guestNet struct {
	netx.Real
	open string

	mu    sync.Mutex
	tried []string
}

func (n *guestNet) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return n.Real.DialContext(ctx, network, address)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tried = append(n.tried, address)
	if address != n.open {
		return nil, errors.New("connection refused")
	}
	here, there := net.Pipe()
	_ = there.Close()
	return here, nil
}

// A port is tried first at the addresses of DHCP leases, then at those from the agent and the ARP table. A guest cannot
// make the host connect to its own loopback address.
func TestTryPortTriesGuestAddressesInOrder(t *testing.T) {
	vm := libvirttest.Running(1)
	vm.XML = strings.Replace(vm.XML, "</domain>", "<devices><interface type='bridge'><mac address='52:54:00:aa:00:01'/></interface></devices></domain>", 1)
	f := libvirttest.NewFake(t, vm)
	reported := map[uint32][]string{0: {"192.168.1.5"}, 1: {"127.0.0.1", "fe80::1", "192.168.1.6", "fd00::6"}}
	root := libvirttest.FakeProc(t, libvirttest.VMNumber(1))
	if err := errors.Join(os.Mkdir(filepath.Join(root, "1/net"), 0o700), os.WriteFile(filepath.Join(root, "1/net/arp"), []byte(`IP address       HW type     Flags       HW address            Mask     Device
192.168.1.8      0x1         0x2         52:54:00:AA:00:02     *        br0
192.168.1.7      0x1         0x2         52:54:00:AA:00:01     *        br0
`), 0o600)); err != nil {
		t.Fatal(err)
	}
	f.More = map[uint32]func([]byte) []byte{procAddresses: func(args []byte) []byte {
		source := binary.BigEndian.Uint32(args[len(args)-8:])
		b := libvirttest.Put32(libvirttest.PutString(libvirttest.Put32(nil, 1), "vnet0"), 0)
		b = libvirttest.Put32(b, uint32(len(reported[source])))
		for _, addr := range reported[source] {
			b = libvirttest.Put32(libvirttest.PutString(libvirttest.Put32(b, 0), addr), 24)
		}
		return b
	}}
	for _, tt := range []struct {
		open  string
		tried []string
	}{
		{"192.168.1.5:80", []string{"192.168.1.5:80"}},
		{"[fd00::6]:80", []string{"192.168.1.5:80", "192.168.1.6:80", "[fd00::6]:80"}},
		{"192.168.1.7:80", []string{"192.168.1.5:80", "192.168.1.6:80", "[fd00::6]:80", "192.168.1.7:80"}},
		{"", []string{"192.168.1.5:80", "192.168.1.6:80", "[fd00::6]:80", "192.168.1.7:80"}},
	} {
		n := &guestNet{open: tt.open}
		c := New(Options{Socket: f.Socket, Host: "h1", Boot: "b1", Net: n, ProcRoot: root})
		if err := c.TryPort(t.Context(), libvirttest.VMNumber(1), 80); (err == nil) != (tt.open != "") || !slices.Equal(n.tried, tt.tried) {
			t.Errorf("open %q: %v after %q", tt.open, err, n.tried)
		}
		c.Close()
	}
	// A rehearsal does without the ARP table, which the VM's next host would lack.
	for open, want := range map[string]bool{"192.168.1.5:80": true, "192.168.1.6:80": true, "192.168.1.7:80": false} {
		n := &guestNet{open: open}
		c := New(Options{Socket: f.Socket, Host: "h1", Boot: "b1", Net: n, ProcRoot: root})
		_, err := c.RehearsePort(t.Context(), libvirttest.VMNumber(1), 80)
		if (err == nil) != want || slices.Contains(n.tried, "192.168.1.7:80") {
			t.Errorf("a rehearsal with %s open: %v after %q", open, err, n.tried)
		}
		c.Close()
	}
}
