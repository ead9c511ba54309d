package sim_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// unscanned is a host that sees every disk of other hosts' VMs too short while it is in the map.
type unscanned struct {
	vms.Needs
	host  haven.HostID
	hosts *sync.Map
}

func (u unscanned) Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck {
	all := u.Needs.Check(ctx, needs, home)
	for i, need := range needs {
		if _, short := u.hosts.Load(u.host); short && need.Kind == haven.NeedDisk && !home {
			all[i] = haven.NeedCheck{Met: haven.No, TooShort: true, Problem: "the disk is shorter", Fix: "rescan it"}
		}
	}
	return all
}

func TestHostWithAShorterDiskIsToldToRescan(t *testing.T) {
	var short sync.Map
	whenReady(t, func(s *sim.Scenario) {
		installed(3, setup.Plan{})(s)
		s.Wrap = func(h *sim.Host, deps *agent.Deps) {
			deps.Hypervisor.Needs = unscanned{deps.Hypervisor.Needs, h.ID, &short}
		}
	}, func(d *desk) {
		master := string(d.at.ID)
		short.Store(d.at.ID, true)
		d.expect("haven vm migrate {vm} "+master+" --wait", cli.ExitRefused, `the disk is shorter \(fix: rescan it`)
		d.haven("haven plan --fail {host}", false) // A simulated disk has no size that would make the master ask again.
		d.Sleep(15 * time.Second)
		d.expect("haven status", 0, "the disk is shorter, so .*{vm}.* could not restart there", "On "+master+", rescan it", "!cannot find the disks")

		for _, h := range d.Hosts() {
			short.Store(h.ID, true)
		}
		d.haven("haven plan --fail {host}", false)
		d.Sleep(15 * time.Second)
		d.expect("haven status --check", cli.ExitUnhealthy, "rescan it")
		d.h.PowerOff(false)
		d.Sleep(time.Minute)
		if hosts := d.World.RunsOn(d.vm()); len(hosts) > 0 && hosts[0] != d.h.ID {
			d.Broken("the VM restarted on %v", hosts)
		}
		short.Clear()
		d.Recovered(time.Minute, d.h.N())
	})
}
