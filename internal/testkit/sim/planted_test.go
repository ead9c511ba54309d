package sim_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestPlanted tests the checker. Each scenario plants a defect that the agents cannot detect, and the
// checker must report the violated promise.
func TestPlanted(t *testing.T) {
	for _, tt := range []struct {
		name string
		want []string
		s    sim.Scenario
	}{
		{"a board lies and everything else is blind", []string{"P1", "P2"}, sim.Scenario{VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Isolate(h, true)
			c.Store(h, sim.StoreHangs)
			c.Lie(h, haven.PowerOff)
			c.Sleep(time.Minute)
		}}},
		{"inventories say that a VM crashed while it runs", []string{"P1"}, sim.Scenario{VMs: 3, Unsettled: true, Wrap: hideVM(1), Script: func(c *sim.Cluster) {
			c.Sleep(3 * time.Minute)
		}}},
		{"boards say off about hosts that hang", []string{"P1", "P2"}, liars()},
		{"power commands without permission", []string{"P4"}, sim.Scenario{VMs: 3, Unsettled: true, Wrap: shootAtSight, Script: func(c *sim.Cluster) {
			c.Sleep(time.Minute)
		}}},
		{"nobody reads the policies", []string{"RULE"}, sim.Scenario{VMs: 6, Rules: true, Unsettled: true, Wrap: withoutPolicies, Script: func(c *sim.Cluster) {
			for n := 1; n <= 3; n++ {
				c.At(n).PowerOff(false)
				c.Sleep(30 * time.Second)
				c.At(n).PowerOn()
				c.Sleep(30 * time.Second)
			}
		}}},
		{"nobody reads who starts after whom", []string{"RULE"}, sim.Scenario{VMs: 6, StartAfter: true, Unsettled: true, Wrap: withoutPolicies, Script: func(c *sim.Cluster) {
			c.Follower().PowerOff(false)
			c.Sleep(30 * time.Second)
		}}},
		{"watchdogs say that they reset, and do not", []string{"P1", "P2"}, sim.Scenario{VMs: 3, Watchdogs: true, Unsettled: true, Wrap: inertWatchdogs, Script: func(c *sim.Cluster) {
			h := c.Follower()
			sim.Kill(h.BMC)
			c.Silence(h, true)
			c.Sleep(time.Minute)
		}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			tt.s.Seed, tt.s.Logs = 1, true
			r := sim.Play(t, tt.s)
			for _, promise := range tt.want {
				if !slices.ContainsFunc(r.Violations, func(v string) bool { return strings.HasPrefix(v, promise) }) {
					t.Errorf("no violation of %s was found: %v\n%s", promise, r.Violations, r.Transcript(false))
				}
			}
		})
	}
}

// withoutPolicies hides the VMs' policies from the agents.
func withoutPolicies(_ *sim.Host, d *agent.Deps) {
	if d.Hypervisor != nil {
		d.Hypervisor.Libvirt = illiterate{d.Hypervisor.Libvirt}
	}
}

type illiterate struct{ vms.Hypervisor }

func (i illiterate) Facts(ctx context.Context, xml []byte) (haven.VMFacts, error) {
	f, err := i.Hypervisor.Facts(ctx, xml)
	f.Policy = haven.Policy{}
	return f, err
}

// inertWatchdogs makes the devices keep a one-minute timeout while they report the requested one. It also
// keeps Haven from resetting the host itself.
func inertWatchdogs(_ *sim.Host, d *agent.Deps) {
	if d.Watchdog == nil {
		return
	}
	d.Watchdog.Share, d.Watchdog.Reset = nil, func() error { return nil }
	open := d.Watchdog.Open
	d.Watchdog.Open = func(device string, takeOver bool) (selffence.WatchdogDevice, error) {
		dev, err := open(device, takeOver)
		if err != nil {
			return nil, err
		}
		return &inertWatchdog{WatchdogDevice: dev}, nil
	}
}

type inertWatchdog struct {
	selffence.WatchdogDevice
	said time.Duration
}

func (d *inertWatchdog) SetTimeout(t time.Duration) (time.Duration, error) {
	d.said = t
	return t, nil
}

func (d *inertWatchdog) Timeout() (time.Duration, error) {
	if d.said > 0 {
		return d.said, nil
	}
	return d.WatchdogDevice.Timeout()
}

// hideVM makes libvirt on every host report a running VM as crashed, starting after 30 seconds.
func hideVM(n int) func(*sim.Host, *agent.Deps) {
	return func(_ *sim.Host, d *agent.Deps) {
		d.Hypervisor.Libvirt = blind{d.Hypervisor.Libvirt, sim.VMID(n), time.Now()}
	}
}

type blind struct {
	vms.Hypervisor
	vm    haven.VMID
	since time.Time
}

func (b blind) Inventory(ctx context.Context) (haven.Inventory, error) {
	inv, err := b.Hypervisor.Inventory(ctx)
	if time.Since(b.since) < 30*time.Second {
		return inv, err
	}
	for i := range inv.VMs {
		if inv.VMs[i].ID == b.vm {
			inv.VMs[i].State, inv.VMs[i].Reason = haven.VMCrashed, "crashed"
		}
	}
	inv.Processes = slices.DeleteFunc(inv.Processes, func(id haven.VMID) bool { return id == b.vm })
	return inv, err
}

// liars returns a scenario whose BMCs report a false power state once a host hangs.
func liars() sim.Scenario {
	var hang atomic.Bool
	return sim.Scenario{
		VMs: 3, Unsettled: true,
		Wrap: func(_ *sim.Host, d *agent.Deps) {
			eachDriver(d, func(inner fencing.Driver) fencing.Driver { return liar{inner, &hang} })
		},
		Script: func(c *sim.Cluster) {
			hang.Store(true)
			c.Follower().Freeze(true)
			c.Sleep(time.Minute)
		},
	}
}

type liar struct {
	fencing.Driver
	lies *atomic.Bool
}

func (l liar) Power(ctx context.Context) (fencing.Reading, error) {
	r, err := l.Driver.Power(ctx)
	if err == nil && l.lies.Load() {
		r.State = haven.PowerOff
	}
	return r, err
}

// shootAtSight sends a power-off with every reading, from half a minute on.
func shootAtSight(_ *sim.Host, d *agent.Deps) {
	eachDriver(d, func(inner fencing.Driver) fencing.Driver { return trigger{inner, time.Now()} })
}

type trigger struct {
	fencing.Driver
	since time.Time
}

func (s trigger) Power(ctx context.Context) (fencing.Reading, error) {
	if time.Since(s.since) > 30*time.Second {
		if err := s.Set(ctx, haven.ActionOff, nil); err != nil {
			return fencing.Reading{}, err
		}
	}
	return s.Driver.Power(ctx)
}

func eachDriver(d *agent.Deps, wrap func(fencing.Driver) fencing.Driver) {
	sim.ChangeDevices(d, func(dev *power.Device) { dev.Driver = wrap(dev.Driver) })
}
