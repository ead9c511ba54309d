package sim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// obstacles gives a site what keeps real VMs from migrating.
type obstacles struct {
	tied     sync.Map // by VM ID
	cpu      sync.Map // the haven.NeedKind that a host does not meet
	failures sync.Map // the error of each migration to a host
	slow     sync.Map // hosts that cannot compare CPUs in time

	mu    sync.Mutex
	tried []haven.HostID
}

// obstructed is a host of such a site.
type obstructed struct {
	vms.Needs
	vms.Migrator
	site *obstacles
	host haven.HostID
}

func (o obstructed) CanLeave(ctx context.Context, id haven.VMID) (haven.NeedCheck, error) {
	if _, tied := o.site.tied.Load(id); tied {
		return haven.NeedCheck{Met: haven.No, Problem: "it has a share", Fix: "detach it"}, nil
	}
	return o.Needs.CanLeave(ctx, id)
}

func (o obstructed) OfRunning(ctx context.Context, id haven.VMID) (haven.VMNeeds, error) {
	needs, err := o.Needs.OfRunning(ctx, id)
	needs.Host = append(needs.Host, haven.Need{Kind: haven.NeedGuestCPU}, haven.Need{Kind: haven.NeedWayBack})
	return needs, err
}

func (o obstructed) Check(ctx context.Context, needs []haven.Need, home bool) (all []haven.NeedCheck) {
	unmet, _ := o.site.cpu.Load(o.host)
	_, slow := o.site.slow.Load(o.host)
	for _, need := range needs {
		switch {
		case need.Kind != haven.NeedGuestCPU && need.Kind != haven.NeedWayBack:
			all = append(all, o.Needs.Check(ctx, []haven.Need{need}, home)...)
		case slow:
			all = append(all, haven.NeedCheck{Problem: "cannot check the CPU"})
		case need.Kind == unmet:
			all = append(all, haven.NeedCheck{Met: haven.No, Problem: "the CPU differs"})
		default:
			all = append(all, haven.NeedCheck{Met: haven.Yes})
		}
	}
	return all
}

func (o obstructed) Migrate(ctx context.Context, job transfer.Job) error {
	o.site.mu.Lock()
	o.site.tried = append(o.site.tried, job.To)
	o.site.mu.Unlock()
	if err, fails := o.site.failures.Load(job.To); fails {
		return err.(error)
	}
	return o.Migrator.Migrate(ctx, job)
}

// wantTried checks the targets of all migrations that reached libvirt, in any order.
func (o *obstacles) wantTried(d *desk, want ...haven.HostID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if got := slices.Sorted(slices.Values(o.tried)); !slices.Equal(got, want) {
		d.Broken("migrations went to %v, want %v", got, want)
	}
}

// withObstacles plays a script that gets the hosts other than d.h.
func withObstacles(t *testing.T, hosts int, script func(d *desk, o *obstacles, others []haven.HostID)) {
	var o obstacles
	whenReady(t, func(s *sim.Scenario) {
		installed(hosts, setup.Plan{})(s)
		s.Wrap = func(h *sim.Host, deps *agent.Deps) {
			host := obstructed{deps.Hypervisor.Needs, deps.Hypervisor.Migrator, &o, h.ID}
			deps.Hypervisor.Needs, deps.Hypervisor.Migrator = host, host
		}
	}, func(d *desk) {
		var others []haven.HostID
		for _, h := range d.Hosts() {
			if h != d.h {
				others = append(others, h.ID)
			}
		}
		script(d, &o, others)
	})
}

const (
	drainAndWait = "haven maintenance on {host} --migrate --wait --reason test"
	rollDryRun   = "haven roll --reboot --dry-run"
)

func TestObstacleIsNamedBeforehand(t *testing.T) {
	withObstacles(t, 3, func(d *desk, o *obstacles, _ []haven.HostID) {
		const named = `it has a share \(fix: detach it\)`
		d.expect("haven vms {vm}", 0, `Migrates to \S+, \S+`)
		o.tied.Store(d.vm(), true)
		d.expect(rollDryRun, cli.ExitFailed, named, "--stop {vm}")
		d.expect("haven vms {vm}", 0, "not to .*"+named)
		d.expect("haven vm migrate {vm}", cli.ExitRefused, named)
		d.expect(drainAndWait, cli.ExitRefused, named)
		d.expect("haven maintenance on {host} --migrate --when-possible --reason test", 0)
		d.Sleep(30 * time.Second)
		o.wantTried(d)
		o.tied.Clear()
		d.Until("an empty host", 30*time.Second, func() bool { return len(d.h.Machine.Present()) == 0 })
	})
}

func TestObstacleOfEqualHostUUIDsIsNamedBeforehand(t *testing.T) {
	withObstacles(t, 3, func(d *desk, o *obstacles, others []haven.HostID) {
		const named = `both have the same UUID \(fix: set host_uuid`
		for _, h := range d.Hosts() {
			h.Machine.Offer(haven.HostCapabilities{HostUUIDSHA: "cloned"})
		}
		d.Sleep(15 * time.Second)
		d.expect("haven status --check", 0) // A failover needs no migration.
		d.expect("haven vms {vm}", 0, "not to .*"+named)
		d.expect(rollDryRun, cli.ExitFailed, named)
		d.expect(drainAndWait, cli.ExitRefused, named)
		d.Host(others[1]).Machine.Offer(haven.HostCapabilities{HostUUIDSHA: "its own"})
		d.Sleep(15 * time.Second)
		d.expect(drainAndWait, 0)
		o.wantTried(d, others[1])
	})
}

func TestObstacleKeepsGroupTogether(t *testing.T) {
	withObstacles(t, 3, func(d *desk, o *obstacles, _ []haven.HostID) {
		d.UserStart(d.h, 4)
		d.Sleep(10 * time.Second)
		for _, vm := range []int{d.h.N(), 4} {
			setPolicy(d.Cluster, vm, haven.Policy{Groups: []haven.Group{{Name: "db", Rule: haven.KeepTogether, Strength: haven.GroupStrict}}})
		}
		d.expect("haven vm migrate vm4 --when-possible", 0)
		o.tied.Store(sim.VMID(4), true)
		d.expect("haven vm migrate {vm} --when-possible", 0)
		d.Sleep(20 * time.Second)
		o.wantTried(d)
	})
}

func TestObstacleOfCPUSteersDrain(t *testing.T) {
	withObstacles(t, 4, func(d *desk, o *obstacles, others []haven.HostID) {
		o.cpu.Store(others[0], haven.NeedGuestCPU)
		o.cpu.Store(others[1], haven.NeedWayBack)
		o.cpu.Store(others[2], haven.NeedGuestCPU)
		d.expect(rollDryRun+" --hosts {host}", 0, "{vm} would gain CPU features")
		o.cpu.Delete(others[2])
		d.expect(drainAndWait, 0)
		o.wantTried(d, others[2])
	})
}

func TestObstacleIsAssumedWhileCPUIsUnchecked(t *testing.T) {
	withObstacles(t, 2, func(d *desk, o *obstacles, others []haven.HostID) {
		o.slow.Store(others[0], true)
		d.expect("haven vms {vm}", 0, "perhaps to")
		d.expect("haven vm migrate {vm} --wait", cli.ExitFailed, "cannot check the CPU")
		o.wantTried(d)
	})
}

func TestObstacleThatMayPassTriesEachTargetOnce(t *testing.T) {
	withObstacles(t, 4, func(d *desk, o *obstacles, others []haven.HostID) {
		for _, host := range others {
			o.failures.Store(host, errors.New("the connection broke"))
		}
		d.expect(drainAndWait, cli.ExitFailed)
		o.wantTried(d, others...)
	})
}

func TestObstacleThatRepeatsIsRemembered(t *testing.T) {
	withObstacles(t, 3, func(d *desk, o *obstacles, others []haven.HostID) {
		for _, host := range others {
			o.failures.Store(host, fmt.Errorf("%w: no such device model", libvirt.ErrUnsuitable))
		}
		d.expect(drainAndWait, cli.ExitFailed, "no such device model")
		d.Sleep(time.Minute)
		o.wantTried(d, others...)
		d.expect("haven maintenance off {host}", 0)
		d.expect("haven raft transfer", 0)
		d.Sleep(15 * time.Second)
		retry := "haven vm migrate {vm} " + string(others[0])
		d.expect(rollDryRun, cli.ExitFailed, "no such device model", retry)
		o.failures.Clear()
		d.expect(retry+" --wait", 0)
	})
}

func TestObstacleKeepsVMOutOfRebalance(t *testing.T) {
	withObstacles(t, 3, func(d *desk, o *obstacles, _ []haven.HostID) {
		fragment(d)
		tied := rebalanceOf(d.Cluster).Moves[0]
		o.tied.Store(tied.VM, true)
		d.Sleep(5 * time.Minute)
		d.expect("haven rebalance", 0, "!"+tied.Name, "--apply")
	})
}
