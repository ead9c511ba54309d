package localnet

import (
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestOnlyFixedAddressesLeadToThisHost(t *testing.T) {
	h := Host{name: "kvm-01", hostsFile: "127.0.1.1 self # nas\n192.0.2.1 storage both\n192.0.2.2 both kvm-01.other\n"}
	for p := range strings.FieldsSeq("127.0.0.1/8 192.0.2.1/24 192.0.2.50/24 192.0.2.51/32 198.51.100.1/32 2001:db8::50/128 2001:db8::1/64") {
		h.prefixes = append(h.prefixes, netip.MustParsePrefix(p))
	}
	for own, names := range map[bool]string{
		true:  "LocalHost. 127.9.9.9 [::1] ::ffff:127.0.0.1 0.0.0.0 192.0.2.1 198.51.100.1 2001:db8::1 self storage kvm-01 kvm-01.example",
		false: "192.0.2.2 192.0.2.50 192.0.2.51 2001:db8::50 nas both kvm-010 kvm-01.other",
	} {
		for name := range strings.FieldsSeq(names) {
			if got := h.Resolve(name); (len(got) > 0) != own {
				t.Errorf("%s resolves to %v", name, got)
			}
		}
	}
}

func wantNoClient(t *testing.T, listener syscall.Conn) {
	t.Helper()
	raw, err := listener.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var accepted error
	if err := raw.Control(func(fd uintptr) { _, _, accepted = syscall.Accept(int(fd)) }); err != nil || !errors.Is(accepted, syscall.EAGAIN) {
		t.Errorf("the server has a client: %v, %v", accepted, err)
	}
}

func TestListenerIsFoundWithoutAConnection(t *testing.T) {
	for _, address := range []string{"127.0.0.2", "::1"} {
		t.Run(address, func(t *testing.T) {
			listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(address)})
			if err != nil {
				t.Skipf("this host lacks the address: %v", err)
			}
			_, port, _ := net.SplitHostPort(listener.Addr().String())
			check := func(address string, want bool) {
				t.Helper()
				if got, err := Listens("/proc", "tcp", Host{}.Resolve(address), []string{port}); err != nil || got != want {
					t.Errorf("Listens(%s) = %v, %v", address, got, err)
				}
			}
			check(address, true)
			check("127.0.0.3", false)
			wantNoClient(t, listener)
			listener.Close()
			check(address, false)
		})
	}
}

func TestAbandonedSocketIsFoundWithoutAConnection(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	if IsStaleSocket(path) {
		t.Error("a socket with a server counts as abandoned")
	}
	wantNoClient(t, listener)
	listener.SetUnlinkOnClose(false)
	listener.Close()
	if !IsStaleSocket(path) {
		t.Error("a socket without a server counts as served")
	}
}
