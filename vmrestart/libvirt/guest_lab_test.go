//go:build lab

package libvirt

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

// hostNet is the network as a host sees it; sockets are this process's.
type hostNet struct {
	netx.Real
	from *lab.Host
}

func (n hostNet) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if network == "unix" {
		return n.Real.DialContext(ctx, network, address)
	}
	return n.from.Dial(ctx, network, address)
}

// A real guest's agent and port are detected once they are up, and not before. A port is also found if no agent reports
// the guest's address.
func TestLabGuestReadinessIsDetected(t *testing.T) {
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
	c := New(Options{Socket: h.LibvirtSocket(), Host: "h1", Boot: "b", ProcRoot: h.Path("/proc"), Net: hostNet{from: h}})
	t.Cleanup(c.Close)
	const port = 5432
	start := func(name string, linux lab.Linux) haven.VMID {
		g, err := l.NewGuest(lab.GuestConfig{Name: name, Linux: &linux})
		if err != nil {
			t.Fatal(err)
		}
		id := haven.VMID(g.UUID)
		if err := c.Start(t.Context(), id, []byte(g.XML), StartOptions{}); err != nil {
			t.Fatal(err)
		}
		if c.AskAgent(t.Context(), id) == nil || c.TryPort(t.Context(), id, port) == nil {
			t.Errorf("%s answers before it booted", name)
		}
		return id
	}
	began := time.Now()
	await := func(what string, try func() error) {
		t.Helper()
		must.Retry(t, 2*time.Minute, 100*time.Millisecond, what, try)
		t.Logf("%s after %s", what, time.Since(began).Round(time.Millisecond))
	}
	silent := start("silent", lab.Linux{Address: "10.80.0.11", AgentAfter: lab.Never, Port: port})
	await("a port without an agent", func() error { return c.TryPort(t.Context(), silent, port) })
	if err := c.AskAgent(t.Context(), silent); err == nil {
		t.Error("a guest without an agent answers")
	}
	began = time.Now()
	full := start("full", lab.Linux{Address: "10.80.0.12", Port: port, PortAfter: 3 * time.Second})
	await("an agent", func() error { return c.AskAgent(t.Context(), full) })
	await("a port beside an agent", func() error { return c.TryPort(t.Context(), full, port) })
	if err := c.TryPort(t.Context(), full, port+1); err == nil {
		t.Error("a port that nobody listens on takes connections")
	}
	if _, err := h.Virsh(t.Context(), "shutdown", "full"); err != nil {
		t.Fatal(err)
	}
	await("shut down by its agent", func() error {
		if state, err := h.Virsh(t.Context(), "domstate", "full"); err != nil || strings.TrimSpace(state) != "shut off" {
			return fmt.Errorf("it is %s: %w", state, err)
		}
		return nil
	})
}
