package sim_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// cycleMains cuts the power of the whole site for a minute, and boots the hosts that return.
func (d *desk) cycleMains(returning ...*sim.Host) {
	for _, h := range d.Hosts() {
		h.PowerOff(true)
	}
	d.Sleep(time.Minute)
	for _, h := range returning {
		h.PowerOn()
	}
}

// untilRunsOn waits until the n-th VM runs on h and nowhere else.
func (d *desk) untilRunsOn(limit time.Duration, n int, h *sim.Host) {
	d.Until(fmt.Sprintf("vm%d on %s", n, h.ID), limit, func() bool {
		return slices.Equal(d.World.RunsOn(sim.VMID(n)), []haven.HostID{h.ID})
	})
}

func TestVMsStartBesideHostWithBrokenConfig(t *testing.T) {
	for _, hosts := range []int{2, 3, 5} {
		for _, outage := range []string{"blackout", "shutdown", "empty battery"} {
			if testing.Short() && (hosts != 2 || outage != "blackout") {
				continue
			}
			t.Run(fmt.Sprintf("%d hosts, %s", hosts, outage), func(t *testing.T) {
				whenReady(t, installed(hosts, setup.Plan{}), func(d *desk) { bootWithBrokenConfig(d, outage) })
			})
		}
	}
}

func bootWithBrokenConfig(d *desk, outage string) {
	d.h.BreakConfig(true)
	d.await([]any{client.CauseConfigBroken}, true)
	d.expect("haven status", 0, "would not start again", "havend --check")
	limit := 150 * time.Second
	if outage != "blackout" {
		limit = client.DefaultStartWait + time.Minute
		d.expect("haven cluster shutdown", 0)
	}
	if outage == "shutdown" {
		d.blackout(d.Hosts()...)
	}
	d.cycleMains(d.Hosts()...)
	begun := d.Now()
	for _, h := range d.allBut(d.h) {
		d.untilRunsOn(limit, h.N(), h)
	}
	d.t.Log("the other hosts' VMs run after", d.Now()-begun)
	if d.GuardedStart(d.h, d.at.N()) == nil {
		d.Broken("the silent host started another host's VM")
	}
	d.Sleep(20 * time.Second)
	d.expect("haven status", 0, "!(power|[Ss]witch) it off")
	if outage == "blackout" {
		d.expect("haven status", 0, "{host} answers on the network, but its agent does not")
	}
	d.h.BreakConfig(false)
	d.Recovered(time.Minute, d.h.N())
}

func TestStartByHandBesideSilentHost(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		others := d.allBut(d.h)
		last, n := others[0], others[0].N()
		d.expect("haven disarm --reason test", 0)
		d.h.BreakConfig(true)
		d.cycleMains(d.Hosts()...)
		d.Sleep(time.Minute)
		if d.GuardedStart(last, n) == nil {
			d.Broken("the VM started during the start-up grace")
		}
		d.Sleep(80 * time.Second)
		if d.GuardedStart(others[1], n) == nil || d.GuardedStart(last, d.h.N()) == nil {
			d.Broken("a VM started on another host than its last")
		}
		if err := d.GuardedStart(last, n); err != nil {
			d.Broken("the start on the last host: %v", err)
		}
		d.Recovered(10*time.Second, n)
	})
}

// A failover still waits for a host that is alive and silent, as readiness predicts.
func TestFailoverWaitsForSilentHost(t *testing.T) {
	if testing.Short() {
		t.Skip("the nightly run plays this")
	}
	whenReady(t, installed(5, setup.Plan{}), func(d *desk) {
		d.h.BreakConfig(true)
		d.cycleMains(d.Hosts()...)
		d.Sleep(3 * time.Minute)
		d.expect("haven status --check", cli.ExitUnhealthy, "would wait for it")
		victim := d.allBut(d.h)[1]
		d.at = d.allBut(d.h)[0]
		victim.PowerOff(false)
		d.Calm(time.Minute)
		d.expect("haven status", 0, "{host} does not report which VMs", "Repair {host}, so that", "!power it off")
		victim.PowerOn()
		d.untilRunsOn(time.Minute, victim.N(), victim)
	})
}
