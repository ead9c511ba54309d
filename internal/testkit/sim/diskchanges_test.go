package sim_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// diskSite is a cluster in which the VM of a host that is not the master runs on an overlay.
type diskSite struct {
	*sim.Cluster
	home *sim.Host
	vm   haven.VMID
}

func onOverlay(c *sim.Cluster) diskSite {
	untilHealthy(c)
	s := diskSite{c, c.Follower(), sim.VMID(c.Follower().N())}
	s.change(world.Snapshot)
	c.Sleep(5 * time.Second)
	return s
}

func (s diskSite) change(how world.DiskChange) {
	if !s.ChangeDisk(s.home.N(), how) {
		s.Broken("cannot change the disk: %s", how)
	}
}

// expect waits a minute. The VM must then run, or wait with a hold that has this text.
func (s diskSite) expect(hold string) {
	s.Sleep(time.Minute)
	runs := len(s.World.RunsOn(s.vm)) > 0
	var got haven.Hold
	s.Ledger(func(l *ledger.State) { got = l.VMs[s.vm].Hold })
	if runs != (hold == "") || !strings.Contains(got.Detail, hold) {
		s.Broken("the VM runs: %t, with hold %+v; want the hold %q", runs, got, hold)
	}
}

func (s diskSite) retry(act client.Act) error {
	return s.Operate(client.PathVM(string(s.vm))+"/retry", act)
}

func runOnOverlay(t *testing.T, s sim.Scenario, script func(diskSite)) string {
	t.Helper()
	s.Seed, s.Hosts, s.VMs, s.Script = 1, 3, 3, func(c *sim.Cluster) { script(onOverlay(c)) }
	return run(t, s).Transcript(true)
}

const outdatedStart = "but its data is in"

// TestUnheardDiskChanges guards P10. A VM switches to another image while its agent cannot report, and its
// host dies. It runs from the new image, at the latest when the host is back.
func TestUnheardDiskChanges(t *testing.T) {
	killed := func(s diskSite) { s.home.KillAgent() }
	isolated := func(s diskSite) { s.Isolate(s.home, true) }
	for i, tt := range []struct {
		silence func(diskSite)
		change  world.DiskChange
		lives   time.Duration // after the change
		hold    string
	}{
		{killed, world.Snapshot, 15 * time.Second, ""},
		{isolated, world.Commit, 15 * time.Second, ""},
		{killed, world.CommitAndKeep, 15 * time.Second, ""},
		{killed, world.Copy, 15 * time.Second, "cannot find the new ones"},
		{isolated, world.Copy, 15 * time.Second, "cannot find the new ones"},
		{killed, world.Snapshot, 0, "is an overlay of"},
		{killed, world.CommitAndKeep, 0, "as by a block commit"},
		{killed, world.Commit, 0, "/shared/vm"},
	} {
		t.Run(fmt.Sprintf("%d %s", i, tt.change), func(t *testing.T) {
			transcript := runOnOverlay(t, sim.Scenario{}, func(s diskSite) {
				tt.silence(s)
				s.change(tt.change)
				s.Sleep(tt.lives)
				s.home.PowerOff(false)
				s.expect(tt.hold)
				s.HealAll()
				s.expect("")
			})
			if strings.Contains(transcript, outdatedStart) {
				t.Errorf("the VM started from an old image:\n%s", transcript)
			}
		})
	}
}

// Without a store, only the definition on the host itself shows a block copy.
func TestLastHostsDefinitionWins(t *testing.T) {
	transcript := runOnOverlay(t, sim.Scenario{NoHeartbeats: true}, func(s diskSite) {
		s.home.KillAgent()
		s.change(world.Copy)
		s.Crash(s.home.N())
		s.home.StartAgent()
		s.expect("")
	})
	if strings.Contains(transcript, outdatedStart) {
		t.Errorf("the VM started from an old image:\n%s", transcript)
	}
}

func TestEditJustBeforeARestartIsKept(t *testing.T) {
	runOnOverlay(t, sim.Scenario{}, func(s diskSite) {
		const edit = "<edited/>"
		s.Once(func(e sim.Event) bool { return e.What == sim.StartAsked }, func(sim.Event) {
			s.home.Machine.UserDefine(world.WithMetadata(s.home.Machine.InactiveDefinition(s.vm), edit))
		})
		s.Crash(s.home.N())
		s.expect("")
		s.Ledger(func(l *ledger.State) {
			if xml, err := l.VMs[s.vm].Definition.Unpack(); !strings.Contains(string(xml), edit) {
				s.Broken("the VM runs without the edit: %s (%v)", xml, err)
			}
		})
	})
}

// The last heartbeat may be older than the ledger's definition. It must not hold the VM or take it back.
func TestHeartbeatOlderThanTheDefinition(t *testing.T) {
	runOnOverlay(t, sim.Scenario{PoolApart: true}, func(s diskSite) {
		s.Store(s.home, sim.StoreFails)
		s.change(world.Copy)
		s.Sleep(time.Second)
		s.home.PowerOff(false)
		s.expect("")
	})
}

func TestOperatorSuppliesTheDefinition(t *testing.T) {
	runOnOverlay(t, sim.Scenario{}, func(s diskSite) {
		s.home.KillAgent()
		s.change(world.Copy)
		s.Sleep(15 * time.Second)
		s.home.PowerOff(false)
		s.expect("--definition-from")
		other := s.Master()
		for host, want := range map[haven.HostID]string{"nowhere": "there is no host", other.ID: "virsh define", s.home.ID: "cannot ask"} {
			if err := s.retry(client.Act{DefinitionFrom: host}); err == nil || !strings.Contains(err.Error(), want) {
				s.Broken("a definition from %s: %v, want %q", host, err, want)
			}
		}
		other.Machine.UserDefine(s.World.WithNewestDisk(s.vm, world.XML(s.vm, "repaired", 512)))
		s.expect("--definition-from") // A definition on another host does not count by itself.
		if err := s.retry(client.Act{DefinitionFrom: other.ID}); err != nil {
			s.Broken("retry: %v", err)
		}
		s.expect("")
	})
}

// undescribed is a host that cannot provide definitions once fails is set.
type undescribed struct {
	vms.Hypervisor
	fails *atomic.Bool
}

func (u undescribed) Definition(ctx context.Context, id haven.VMID) ([]byte, error) {
	if u.fails.Load() {
		return nil, haven.ErrUnavailable
	}
	return u.Hypervisor.Definition(ctx, id)
}

// A report shows a block copy, but the host dies before its definition is fetched. There is no store.
func TestReportedCopyHoldsTheVM(t *testing.T) {
	var fails atomic.Bool
	wrap := func(_ *sim.Host, d *agent.Deps) { d.Hypervisor.Libvirt = undescribed{d.Hypervisor.Libvirt, &fails} }
	runOnOverlay(t, sim.Scenario{NoHeartbeats: true, Wrap: wrap}, func(s diskSite) {
		fails.Store(true)
		s.change(world.Copy)
		s.Sleep(2 * time.Second)
		s.home.PowerOff(false)
		fails.Store(false)
		s.expect("cannot find the new ones")
	})
}

func TestStatusIsUnsureOfDisksThatChangedUnreported(t *testing.T) {
	atDesk(t, nil, func(d *desk) {
		d.h.KillAgent()
		d.Sleep(10 * time.Second)
		d.ChangeDisk(d.h.N(), world.Snapshot)
		d.Sleep(noticedWithin)
		d.expect("haven status --verbose", 0, `the disks of vm\d changed while the agent did not report`)
		if said, _ := (trial{d.Cluster, d.h, sim.Hang}).status(); len(said) != 1 || !said[0].leavesOpen() {
			d.Broken("the status predicts %+v, want unknown because of the disks", said)
		}
	})
}
