package minicluster_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ceph"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// stalledRBD is an rbd program that answers only once resumed is closed. Its image is locked from 10.2.0.13.
type stalledRBD struct {
	resumed  chan struct{}
	removals atomic.Int32
}

func (s *stalledRBD) Run(ctx context.Context, args []string, _ string) (stdout, stderr []byte, err error) {
	select {
	case <-s.resumed:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	if slices.Contains(args, "rm") {
		s.removals.Add(1)
		return nil, nil, nil
	}
	return []byte(`[{"id":"auto 94","locker":"client.4123","address":"10.2.0.13:0/365"}]`), nil, nil
}

// attach gives an agent this program, and every VM the image vms/a.
func (s *stalledRBD) attach(d *agent.Deps) {
	d.RBD = func(*config.Config, haven.HostID, string) (fence.RBDUnlocker, error) {
		return ceph.Unlocker{Program: s, Addresses: []netip.Addr{netip.MustParseAddr("10.2.0.13")}}, nil
	}
	files := d.Hypervisor.WritableDisks
	d.Hypervisor.WritableDisks = func(ctx context.Context, xml []byte) ([]haven.WritableDisk, error) {
		disks, err := files(ctx, xml)
		return append(disks, haven.WritableDisk{Name: "rbd:vms/a", ID: diskid.Remote("rbd:vms/a")}), err
	}
}

// TestRBDLockIsRemovedAfterAStall: the VM restarts while Ceph does not answer. When it does, the lock is removed,
// unless the dead host's address answers by then (P11). The closed incident says which.
func TestRBDLockIsRemovedAfterAStall(t *testing.T) {
	for _, tt := range []struct {
		answers  bool
		line     string
		removals int32
	}{
		{false, "lock release rbd:vms succeeded: removed 1 lock, on vms/a (client.4123 at 10.2.0.13:0/365)", 1},
		{true, "lock release rbd:vms was abandoned: the host answers on the network", 0},
	} {
		t.Run(fmt.Sprint("answers=", tt.answers), func(t *testing.T) {
			rbd := &stalledRBD{resumed: make(chan struct{})}
			c := startWith(t, 3, func(o *minicluster.Options) { o.Deps = rbd.attach })
			victim := c.Hosts()[2]
			until(t, c, "/v1/hosts", "BMCs that were read", func(all []client.Host) bool {
				return len(all) == 3 && !slices.ContainsFunc(all, func(h client.Host) bool { return h.Power.State != "on" || h.PowerGUID == "" })
			})
			must.Value(victim.Machine.UserStart(world.XML(vmID(1), "vm1", 512)))(t)
			until(t, c, "/v1/vms", "a protected VM", func(vms []client.VM) bool { return len(vms) == 1 && vms[0].Protected })
			until(t, c, "/v1/status", "no hold", func(s client.Status) bool { return !s.Stale && len(s.Holds) == 0 && s.HostsUp == 3 })

			victim.PowerOff()
			incidents := until(t, c, "/v1/incidents", "the restart", func(all []client.Incident) bool {
				return len(all) == 1 && all[0].Step == haven.StepClosed
			})
			c.Net.Cut(victim.Addr, !tt.answers)
			close(rbd.resumed)
			until(t, c, "/v1/incidents/"+string(incidents[0].ID), tt.line, func(in client.Incident) bool {
				return slices.ContainsFunc(in.Timeline, func(e client.TimelineEntry) bool { return strings.HasPrefix(e.What, tt.line) })
			})
			if got := rbd.removals.Load(); got != tt.removals {
				t.Errorf("%d locks were removed, want %d", got, tt.removals)
			}
		})
	}
}
