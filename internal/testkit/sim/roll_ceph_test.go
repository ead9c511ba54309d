package sim_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// cephProgram prints what Ceph 16.2 prints in TestAnswersOfRealCeph. While groups is set, no OSD may stop, and
// that is the state of the placement groups.
type cephProgram struct{ groups atomic.Value }

func (p *cephProgram) Run(_ context.Context, args []string, _ string) (stdout, stderr []byte, err error) {
	groups, _ := p.groups.Load().(string)
	switch {
	case slices.Contains(args, "status"):
		return []byte(`{"pgmap":{"pgs_by_state":[{"state_name":"` + groups + `","count":4}]}}`), nil, nil
	case groups != "" && slices.Contains(args, "osd"):
		return nil, []byte("Error EBUSY: unsafe to stop osd(s) at this time (4 PGs are or would become offline)\n"), errors.New("exit status 16")
	}
	return nil, nil, nil
}

func (p *cephProgram) onEveryHost(s *sim.Scenario) {
	wrap := s.Wrap
	s.Wrap = func(h *sim.Host, deps *agent.Deps) {
		if wrap != nil {
			wrap(h, deps)
		}
		deps.Ceph = &cephhost.Watcher{Program: p, Sockets: fstest.MapFS{"ceph-mon.a.asok": {}, "ceph-osd.0.asok": {}}}
	}
}

func TestRollWaitsForCeph(t *testing.T) {
	var ceph cephProgram
	whenReady(t, ceph.onEveryHost, func(d *desk) {
		d.expect(fullRoll+" --detach", 0)
		d.Until("the first host's return", 10*time.Minute, func() (reached bool) {
			d.Ledger(func(s *ledger.State) { reached = s.Rollout.Step == ledger.RollReady })
			return reached
		})
		ceph.groups.Store("active+recovering+degraded")
		d.Sleep(8 * time.Minute) // This is longer than a step may stall.
		d.expect("haven roll status", 0, "running at", "step prepare", "1 of 3 hosts completed", "Ceph is recovering")
		d.expect("haven status --check", cli.ExitUnhealthy, "Pending .*Ceph is recovering", "at risk until Ceph has recovered", "!PROBLEM")
		ceph.groups.Store("")
		d.poll("the end of the roll", 20*time.Minute, func() (done bool) {
			d.Ledger(func(s *ledger.State) { done = s.Rollout.State == ledger.RollDone })
			return done
		})
		d.wantHome(0)
	})
}

// The reboot of the leading monitor's host stalls the storage long enough for incidents of the other hosts.
func TestRollOutlastsCephsElection(t *testing.T) {
	whenReady(t, converged(setup.Plan{}), func(d *desk) {
		d.expect(fullRoll+" --detach", 0)
		d.poll("the end of the roll", 30*time.Minute, func() (done bool) {
			d.Ledger(func(s *ledger.State) {
				if done = s.Rollout.State == ledger.RollDone; s.Rollout.State == ledger.RollPaused {
					d.Broken("the roll is paused: %s", s.Rollout.Why)
				}
			})
			return done
		})
		d.wantHome(0)
		d.expect("haven incidents", 0, "storage")
	})
}

func TestLastingCephStallPausesRoll(t *testing.T) {
	whenReady(t, converged(setup.Plan{}), func(d *desk) {
		d.expect(fullRoll+" --detach", 0)
		d.AllStores(sim.StoreHangs)
		d.Sleep(time.Minute)
		d.expect("haven roll status", 0, "running at", "waiting for Ceph to answer again")
		d.Sleep(time.Minute)
		d.expect("haven roll status", 0, "paused at", "has an incident")
	})
}

func TestRollAndMaintenanceWhenCephNeedsEveryHost(t *testing.T) {
	var ceph cephProgram
	whenReady(t, ceph.onEveryHost, func(d *desk) {
		const why = "a Ceph pool would stop without the host"
		ceph.groups.Store("active+clean")
		d.Sleep(20 * time.Second)
		d.expect("haven status --check", cli.ExitUnhealthy, "at risk", why)
		d.expect("haven roll --reboot --force", cli.ExitRefused, why)
		d.expect("haven maintenance on {host} --migrate --wait --reason fans", 0, "Warning: Do not reboot", why, "is empty, but", "!can be rebooted")
		d.expect("haven hosts {host}", 0, why, "!can be rebooted")
		ceph.groups.Store("")
		d.Sleep(20 * time.Second)
		d.expect("haven hosts {host}", 0, "can be rebooted")
	})
}
