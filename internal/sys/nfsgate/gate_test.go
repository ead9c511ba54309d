package nfsgate

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// passes reports whether the filter lets a connected socket send to a port. UDP shows the verdict at once.
func passes(t *testing.T, host string, port int) bool {
	t.Helper()
	conn, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: net.ParseIP(host), Port: port})
	must.NoError(t, err)
	defer func() { _ = conn.Close() }()
	raw, err := conn.SyscallConn()
	must.NoError(t, err)
	// Without these options, UDP hides a drop for congestion.
	must.NoError(t, raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_RECVERR, 1)
		_ = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_RECVERR, 1)
	}))
	if _, err = conn.Write([]byte("x")); errors.Is(err, unix.ENOBUFS) {
		return false
	}
	must.NoError(t, err)
	return true
}

func nfsPasses(t *testing.T) bool {
	t.Helper()
	return passes(t, "127.0.0.1", nfsPort)
}

func (s sandbox) programs(t *testing.T) (attached []link.AttachedProgram) {
	t.Helper()
	must.NoError(t, onCgroup(s.cgroup, func(h hook) (err error) {
		attached, err = h.programs()
		return err
	}))
	return attached
}

func TestOnlyNFSPortsAreDroppedAndOnlyAfterTheDeadline(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		_, deadline := s.attach(t, 20490, 65535)
		isNFS := map[int]bool{2049: true, 20490: true, 65535: true, 2048: false, 264: false, 22: false} // 264 is 2049 with its bytes swapped.
		for _, tt := range []struct {
			name     string
			deadline int64
			closed   bool
		}{{"no deadline", 0, false}, {"before", fromNow(t, time.Hour), false}, {"after", fromNow(t, 0), true}, {"lifted", 0, false}} {
			deadline.Store(tt.deadline)
			for _, host := range []string{"127.0.0.1", "127.9.9.9", "::1"} {
				for port, nfs := range isNFS {
					if dropped := !passes(t, host, port); dropped != (nfs && tt.closed) {
						t.Errorf("%s: a packet to %s port %d: dropped is %t", tt.name, host, port, dropped)
					}
				}
			}
		}
	})
}

func TestDataOfAClosedSocketWaitsUntilTheGateOpens(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		_, deadline := s.attach(t)
		for _, host := range []string{"127.0.0.1", "::1"} {
			address := net.JoinHostPort(host, strconv.Itoa(nfsPort))
			listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", address)
			must.NoError(t, err)
			client, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
			must.NoError(t, err)
			server, err := listener.Accept()
			must.NoError(t, err)

			deadline.Store(fromNow(t, 0))
			_, err = client.Write([]byte("late write"))
			must.NoError(t, errors.Join(err, client.Close()))
			// That is time for two retries.
			must.NoError(t, server.SetReadDeadline(time.Now().Add(1200*time.Millisecond)))
			if n, err := server.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("%s: read %d bytes through the closed gate: %v", host, n, err)
			}

			deadline.Store(0)
			must.NoError(t, server.SetReadDeadline(time.Now().Add(time.Minute)))
			if got, err := io.ReadAll(server); err != nil || !bytes.Equal(got, []byte("late write")) {
				t.Errorf("%s: read %q after the gate opened: %v", host, got, err)
			}
			must.NoError(t, errors.Join(server.Close(), listener.Close()))
		}
	})
}

func TestPortStaysFilteredAfterItsMountIsGone(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		g, deadline := s.attach(t, 3000)
		deadline.Store(1)
		_, err := g.FilterNFS([]uint16{4000})
		must.NoError(t, err)
		if passes(t, "127.0.0.1", 3000) || passes(t, "127.0.0.1", 4000) {
			t.Error("a port is not filtered")
		}
		if n := len(s.programs(t)); n != 1 {
			t.Errorf("%d programs are attached", n)
		}
	})
}

func TestNextProcessReplacesTheProgramWithoutAGap(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		first, deadline := s.attach(t)
		deadline.Store(1)
		first.Close()
		before := s.programs(t)

		replaced := make(chan error, 1)
		go func() {
			var errs []error
			for range 20 {
				next := New(s.cgroup, s.pin)
				_, err := next.FilterNFS(nil)
				errs = append(errs, err)
				next.Close()
			}
			replaced <- errors.Join(errs...)
		}()
		for done := false; !done; done = len(replaced) > 0 {
			if nfsPasses(t) {
				t.Fatal("a packet passed during a replacement")
			}
		}
		must.NoError(t, <-replaced)
		if after := s.programs(t); len(after) != 1 || after[0].ID == before[0].ID {
			t.Errorf("the programs were %v, and are %v", before, after)
		}
		if deadline.Store(0); !nfsPasses(t) {
			t.Error("the new program does not obey the old page")
		}
	})
}

func TestPinIsRepairedFromTheAttachedProgram(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		g, deadline := s.attach(t)
		deadline.Store(42)
		pinOtherMap := func() {
			other, err := ebpf.NewMap(pageSpec())
			must.NoError(t, err)
			must.NoError(t, other.Pin(s.pin))
		}
		for name, damage := range map[string]func(){"removed": func() {}, "replaced": pinOtherMap} {
			for _, repairer := range []*Gate{g, New(s.cgroup, s.pin)} {
				must.NoError(t, os.Remove(s.pin))
				damage()
				_, err := repairer.FilterNFS(nil)
				must.NoError(t, err)
				pinned, err := New("", s.pin).Find()
				if err != nil || pinned == nil || deadlineIn(pinned).Load() != 42 {
					t.Fatalf("%s: the pin is not the old page: %v", name, err)
				}
			}
		}
	})
}

func TestDetachedFilterIsRepairedWithItsDeadline(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		g, deadline := s.attach(t)
		deadline.Store(1)
		for _, repairer := range []*Gate{g, New(s.cgroup, s.pin)} {
			must.NoError(t, onCgroup(s.cgroup, func(h hook) error { return h.detachExcept(0) }))
			if !nfsPasses(t) {
				t.Fatal("the filter was not detached")
			}
			_, err := repairer.FilterNFS(nil)
			if err != nil || nfsPasses(t) {
				t.Fatalf("the filter was not repaired: %v", err)
			}
		}
	})
}

func TestRemoveLeavesOnlyTheProgramsOfOthers(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		other, err := ebpf.NewProgram(&ebpf.ProgramSpec{
			Name: "firewall", Type: ebpf.CGroupSKB, Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, cgroupPass), asm.Return()},
		})
		must.NoError(t, err)
		must.NoError(t, onCgroup(s.cgroup, func(h hook) error {
			return link.RawAttachProgram(link.RawAttachProgramOptions{Target: h.target, Program: other, Attach: h.kind, Flags: h.flags})
		}))
		before := s.programs(t)
		_, deadline := s.attach(t)
		if deadline.Store(1); nfsPasses(t) {
			t.Error("the other program overrides the filter")
		}

		g := New(s.cgroup, s.pin)
		must.NoError(t, g.Remove())
		if after := s.programs(t); len(after) != 1 || after[0] != before[0] {
			t.Errorf("the programs were %v, and are %v", before, after)
		}
		if _, err := os.Lstat(s.pin); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the pin is left: %v", err)
		}
		page, err := g.FilterNFS(nil)
		if err != nil || deadlineIn(page).Load() != 0 {
			t.Errorf("the next gate does not begin open: %v", err)
		}
	})
}

func TestOtherMapAtThePinIsRefused(t *testing.T) {
	inSandbox(t, func(s sandbox) {
		other, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Hash, KeySize: 4, ValueSize: 8, MaxEntries: 1})
		must.NoError(t, err)
		must.NoError(t, other.Pin(s.pin))
		if _, err := New(s.cgroup, s.pin).FilterNFS(nil); !errors.Is(err, ebpf.ErrMapIncompatible) {
			t.Errorf("got %v", err)
		}
	})
}

func TestWithoutAGateFindAndRemoveDoNothing(t *testing.T) {
	dir := t.TempDir()
	for _, cgroup := range []string{"", dir, filepath.Join(dir, "missing")} {
		g := New(cgroup, filepath.Join(dir, "bpf", "lease"))
		if page, err := g.Find(); page != nil || err != nil {
			t.Errorf("cgroup %q: Find returned %d bytes and %v", cgroup, len(page), err)
		}
		must.NoError(t, g.Remove())
	}
}
