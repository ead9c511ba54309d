package multipath

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

func addr(network, host byte) netip.Addr { return netip.AddrFrom4([4]byte{10, network, 0, host}) }

func host(n byte) Host {
	return Host{Name: fmt.Sprint(n), Addresses: []netip.Addr{addr(0, n), addr(1, n)}}
}

type node struct {
	*Stack
	machine *simnet.Machine
	packets net.PacketConn
}

// pair runs a test with hosts 1 and 2, each on two networks and with an echo server on port 7.
func pair(t *testing.T, test func(t *testing.T, wire *simnet.Net, a, b node)) {
	synctest.Test(t, func(t *testing.T) {
		wire := simnet.New(1, simnet.Link{Latency: time.Millisecond})
		t.Cleanup(wire.Close)
		start := func(h Host) node {
			m := wire.Add(h.Addresses[0])
			m.SetAddresses(h.Addresses...)
			m.PowerOn()
			s := New(Config{Net: m.Process(), Self: h, ProbePort: 7, Interval: 50 * time.Millisecond})
			t.Cleanup(func() { s.Close(); m.PowerOff() })
			s.SetHosts([]Host{host(1), host(2)})
			at := h.Addresses[0].String() + ":7"
			l := must.Value(s.Listen("tcp", at))(t)
			go func() {
				for c, err := l.Accept(); err == nil; c, err = l.Accept() {
					go func() { _, _ = io.Copy(c, c) }()
				}
			}()
			return node{s, m, must.Value(s.ListenPacket("udp", at))(t)}
		}
		test(t, wire, start(host(1)), start(host(2)))
	})
}

func echo(c net.Conn) error {
	deadline := c.SetDeadline(time.Now().Add(5 * time.Second))
	_, write := c.Write([]byte{1})
	_, read := c.Read([]byte{0})
	return cmp.Or(write, read, deadline)
}

func dialVia(t *testing.T, from node, want string) net.Conn {
	t.Helper()
	c := must.Value(from.DialContext(t.Context(), "tcp", "10.0.0.2:7"))(t)
	if err := echo(c); err != nil || c.RemoteAddr().String() != want {
		t.Errorf("connected to %s, want %s: %v", c.RemoteAddr(), want, err)
	}
	return c
}

func TestOneWayLoss(t *testing.T) {
	for _, way := range [][2]byte{{1, 2}, {2, 1}} {
		pair(t, func(t *testing.T, wire *simnet.Net, a, _ node) {
			c := dialVia(t, a, "10.0.0.2:7")
			bulk := must.Value(a.DialContext(netx.WithBulk(t.Context()), "tcp", "10.0.0.2:7"))(t)
			wire.Cut(addr(0, way[0]), addr(0, way[1]), true)
			if err := echo(c); !errors.Is(err, netx.ErrPathLost) {
				t.Errorf("on the dead path: %v", err)
			}
			wire.Heal()
			dialVia(t, a, "10.1.0.2:7")
			time.Sleep(HoldDown)
			dialVia(t, a, "10.0.0.2:7")
			if err := echo(bulk); err != nil {
				t.Errorf("bulk connection: %v", err)
			}
		})
	}
}

func TestStalledHostKeepsItsConnections(t *testing.T) {
	pair(t, func(t *testing.T, _ *simnet.Net, a, b node) {
		c := dialVia(t, a, "10.0.0.2:7")
		for stall := 5 * time.Millisecond; stall < time.Second; stall += 10 * time.Millisecond {
			b.machine.Freeze(true)
			time.AfterFunc(stall, func() { b.machine.Freeze(false) })
			if err := echo(c); err != nil {
				t.Fatalf("after a stall of %s: %v", stall, err)
			}
		}
	})
}

func TestPathFailsWhileHostIsStalled(t *testing.T) {
	pair(t, func(t *testing.T, wire *simnet.Net, a, b node) {
		c := dialVia(t, a, "10.0.0.2:7")
		wire.Cut(addr(0, 1), addr(0, 2), true)
		b.machine.Freeze(true)
		time.AfterFunc(700*time.Millisecond, func() { b.machine.Freeze(false) })
		began := time.Now()
		if err := echo(c); !errors.Is(err, netx.ErrPathLost) || time.Since(began) > time.Second {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestWorkingConnectionCausesNoProbes(t *testing.T) {
	pair(t, func(t *testing.T, _ *simnet.Net, a, _ node) {
		dialVia(t, a, "10.0.0.2:7")
		time.Sleep(time.Minute)
		if sent := a.machine.Sent(7); sent != 1 {
			t.Errorf("sent %d bytes, want 1", sent)
		}
	})
}

func TestDatagramsArriveOnce(t *testing.T) {
	pair(t, func(t *testing.T, wire *simnet.Net, a, b node) {
		for n := range byte(3) {
			wire.Cut(addr(0, 1), addr(0, 2), n == 1)
			wire.Cut(addr(1, 1), addr(1, 2), n == 2)
			must.Value(a.packets.WriteTo([]byte{n}, b.packets.LocalAddr()))(t)
			got := []byte{9}
			if _, _, err := b.packets.ReadFrom(got); err != nil || got[0] != n {
				t.Errorf("got %v, want %d: %v", got, n, err)
			}
		}
	})
}

func TestListenWithoutFirstAddress(t *testing.T) {
	pair(t, func(t *testing.T, _ *simnet.Net, a, b node) {
		b.machine.SetAddresses(addr(1, 2))
		must.Value(b.Listen("tcp", "10.0.0.2:8"))(t)
		must.Value(a.DialContext(t.Context(), "tcp", "10.0.0.2:8"))(t)
		if err := b.Bind(host(2).Addresses); !errors.Is(err, syscall.EADDRNOTAVAIL) {
			t.Errorf("without the address: %v", err)
		}
		b.machine.SetAddresses(host(2).Addresses...)
		if err := b.Bind(host(2).Addresses); err != nil {
			t.Error(err)
		}
		must.Value(a.machine.Process().DialContext(t.Context(), "tcp", "10.0.0.2:8"))(t)
	})
}

func TestAnotherMachineAtASpareAddress(t *testing.T) {
	pair(t, func(t *testing.T, _ *simnet.Net, a, b node) {
		a.SetHosts([]Host{{Name: "2", Addresses: []netip.Addr{addr(0, 2), addr(1, 1)}}})
		if failed, _ := a.Check(t.Context(), addr(0, 2)); !slices.Equal(failed, []netip.Addr{addr(1, 1)}) {
			t.Errorf("failed paths: %v", failed)
		}
		b.machine.PowerOff()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.DialContext(ctx, "tcp", "10.0.0.2:8"); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("dial of a dead host: %v", err)
		}
	})
}

// failing is a network on which each address fails in its own way.
type failing struct {
	netx.Stack
	errs map[string]error
}

func (f failing) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	if errors.Is(f.errs[addr], context.DeadlineExceeded) {
		<-ctx.Done()
	}
	return nil, cmp.Or(ctx.Err(), f.errs[addr])
}

func TestSilenceNeedsAllPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ranked := []error{syscall.ENETUNREACH, context.DeadlineExceeded, syscall.EMFILE, syscall.ECONNREFUSED}
		for i, first := range ranked {
			for j, second := range ranked {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_, err := Dial(ctx, failing{errs: map[string]error{"10.0.0.2:7": first, "10.1.0.2:7": second}}, host(2).Addresses, 7, time.Minute)
				if cancel(); !errors.Is(err, ranked[max(i, j)]) {
					t.Errorf("%v and %v: got %v", first, second, err)
				}
			}
		}
	})
}

func TestLossyPathIsLeftForACleanOne(t *testing.T) {
	for _, spareIsClean := range []bool{true, false} {
		pair(t, func(t *testing.T, wire *simnet.Net, a, _ node) {
			loseOneProbe := func(network byte) {
				wire.Cut(addr(network, 1), addr(network, 2), true)
				time.AfterFunc(10*time.Millisecond, wire.Heal)
				a.Check(t.Context(), addr(0, 2))
			}
			want := "10.1.0.2:7"
			if !spareIsClean {
				loseOneProbe(1)
				want = "10.0.0.2:7"
			}
			for range lossyAfter {
				dialVia(t, a, "10.0.0.2:7")
				loseOneProbe(0)
			}
			dialVia(t, a, want)
		})
	}
}
