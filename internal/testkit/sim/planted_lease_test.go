package sim_test

import (
	"context"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestPlantedLeaseDefects is TestPlanted for the checks of the storage lease. Each defect begins with the fault.
func TestPlantedLeaseDefects(t *testing.T) {
	cutOff := func(d *desk) { d.Silence(d.h, true) }
	for _, tt := range []struct {
		name  string
		plant func(d *agent.Deps, begun *atomic.Bool)
		fault func(*desk)
		want  []string
	}{
		{"the kernel opens the gate", leakyGate, cutOff, []string{"^P2 .* revoked while its NFS gate is open", "^P11 ", "^P2 .* can still write", "^P1 "}},
		{"taps get no filter", unfilteredTaps, cutOff, []string{"^P1 .* still sends frames"}},
		{"the release reaches another server", otherServer, cutOff, []string{"^P2 .* lands after the proof"}},
		{
			"no master calls a helper", func(d *agent.Deps, _ *atomic.Bool) { d.EndLease = nil },
			func(d *desk) { d.h.KillAgent(); d.AllStores(sim.StoreHangs) },
			[]string{"^P12 .* gate of \\S+ is closed, although"},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var begun atomic.Bool
			s := sim.Scenario{Seed: 1, PlainHelpers: true, Unsettled: true, Wrap: func(_ *sim.Host, d *agent.Deps) { tt.plant(d, &begun) }}
			onlyLeases(&s)
			s.Script = func(c *sim.Cluster) {
				d := &desk{Cluster: c, h: c.Follower()}
				d.untilOnlyLeased(c.Hosts()...)
				c.CompareWithPlainLibvirt()
				begun.Store(true)
				tt.fault(d)
				c.Sleep(25 * time.Second)
			}
			r := sim.Play(t, repeatable(t, s))
			for _, want := range tt.want {
				if !slices.ContainsFunc(r.Violations, regexp.MustCompile(want).MatchString) {
					t.Errorf("no violation matches %q: %q\n%s", want, r.Violations, r.Transcript(false))
				}
			}
		})
	}
}

// changedGate is a gate with another Enforce.
type changedGate struct {
	selffence.Gate
	enforce func(context.Context, selffence.GatedVMs) (*lease.State, error)
}

func (g changedGate) Enforce(ctx context.Context, vms selffence.GatedVMs) (*lease.State, error) {
	return g.enforce(ctx, vms)
}

// leakyGate lifts a deadline that has passed.
func leakyGate(d *agent.Deps, _ *atomic.Bool) {
	gate, now := d.Gate, d.Boottime
	d.Gate = changedGate{gate, func(ctx context.Context, vms selffence.GatedVMs) (*lease.State, error) {
		s, err := gate.Enforce(ctx, vms)
		if s != nil && s.Closed(now()) {
			s.RecordEnd(s.Serial())
		}
		return s, err
	}}
}

func unfilteredTaps(d *agent.Deps, _ *atomic.Bool) {
	gate := d.Gate
	d.Gate = changedGate{gate, func(ctx context.Context, _ selffence.GatedVMs) (*lease.State, error) {
		return gate.Enforce(ctx, selffence.GatedVMs{})
	}}
}

// otherServer sends the agent's calls to a server that has clients of the same names, and none of their sessions.
func otherServer(d *agent.Deps, begun *atomic.Bool) {
	dial, other := d.NFS.Dial, nfs4fake.New()
	for host := range d.Config.Hosts {
		other.Mount("Linux NFSv4.2 "+string(host), 1)
	}
	d.NFS.Dial = func(ctx context.Context, server netip.AddrPort) (net.Conn, error) {
		if !begun.Load() {
			return dial(ctx, server)
		}
		near, far := net.Pipe()
		go other.Serve(far) // It ends with the connection.
		return near, nil
	}
}
