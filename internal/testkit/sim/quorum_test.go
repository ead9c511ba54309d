package sim_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// statusUntil waits for a status of one agent.
func statusUntil(c *sim.Cluster, h *sim.Host, what string, ok func(client.Status) bool) (st client.Status) {
	var err error
	if !c.Until(what, time.Minute, func() bool {
		st, err = c.Status(h)
		return err == nil && ok(st)
	}) {
		c.Broken("last status of %s: %+v, %v", h.ID, st, err)
	}
	return st
}

// problemOf finds the readiness problem of a cause.
func problemOf(st client.Status, cause client.Cause) (p client.ReadinessProblem, found bool) {
	i := slices.IndexFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool { return p.Cause == cause })
	if i < 0 {
		return p, false
	}
	return st.Readiness.Problems[i], true
}

// failsWith waits until one agent's status is not healthy, and blames these hosts for a cause.
func failsWith(c *sim.Cluster, h *sim.Host, cause client.Cause, hosts []*sim.Host, says string) {
	statusUntil(c, h, string(cause), func(st client.Status) bool {
		p, _ := problemOf(st, cause)
		return !st.Healthy && slices.Equal(p.Hosts, idsOf(hosts)) && strings.Contains(p.Detail+". "+p.Fix, says)
	})
}

// fiveVoters returns two hosts that are to survive and three that are to be lost.
func fiveVoters(c *sim.Cluster) (left, lost []*sim.Host) {
	c.Until("five voters", 2*time.Minute, func() bool { return len(c.Voters()) == 5 })
	c.Sleep(5 * time.Second)
	return c.Hosts()[:2], c.Hosts()[2:]
}

func idsOf(hosts []*sim.Host) (ids []haven.HostID) {
	for _, h := range hosts {
		ids = append(ids, h.ID)
	}
	return ids
}

// oneCluster waits until all five hosts vote on one ledger and all VMs run.
func oneCluster(c *sim.Cluster, generation uint64) {
	c.Until("five voters of one ledger", 3*time.Minute, func() bool {
		return len(c.Voters()) == 5 && !slices.ContainsFunc(c.Hosts(), func(h *sim.Host) bool {
			a := h.Agent()
			return a == nil || a.Ledger().Generation() != generation
		})
	})
	for _, h := range c.Hosts() {
		statusUntil(c, h, "all VMs to run", func(st client.Status) bool {
			return st.Healthy && st.VMsUp == 5
		})
	}
}

func wantAside(c *sim.Cluster, n int, hosts ...*sim.Host) {
	for _, h := range hosts {
		if got := h.LogsAside(); got != n {
			c.Broken("%s has set %d logs aside, want %d", h.ID, got, n)
		}
	}
}

func TestPowerOnWithoutQuorum(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
		left, lost := fiveVoters(c)
		for _, h := range lost {
			h.PowerOff(false)
		}
		failsWith(c, left[0], client.CauseNoQuorum, lost, "Bring back 1 ")
		fence := "/v1/hosts/" + string(lost[0].ID) + "/fence/"
		var answer client.FenceAnswer
		if err := c.SendRequest(left[0], fence+"status", client.Act{}, &answer); err != nil || len(answer.Devices) != 1 || answer.Devices[0].Power != haven.PowerOff {
			c.Broken("fence status: %+v, %v", answer, err)
		}
		err := c.SendRequest(left[0], "/v1/hosts/"+string(left[1].ID)+"/fence/off", client.Act{By: "ann", Force: true}, nil)
		if err == nil || !strings.Contains(err.Error(), "without a quorum") {
			c.Broken("fence off: %v", err)
		}
		for i, h := range left { // One of them is not the next master, and passes its entry on.
			if answer, err := c.FenceOn(h, lost[i], client.Act{Reason: "the power is back"}); err != nil || answer.Status != "done" {
				c.Broken("fence on: %+v, %v", answer, err)
			}
		}
		c.Until("both commands in the ledger", time.Minute, func() bool {
			var acts []client.FenceAct
			var audit []client.Audit
			m := c.Master()
			if m == nil || c.Ask(m, client.PathFenceLog, &acts) != nil || c.Ask(m, client.PathAudit, &audit) != nil {
				return false
			}
			audit = slices.DeleteFunc(audit, func(a client.Audit) bool {
				return a.Outcome != "done" || a.Reason != "the power is back" || a.Role == "" || !strings.Contains(a.Detail, "without a quorum")
			})
			return len(acts) == 2 && len(audit) == 2
		})
		lost[2].PowerOn()
		oneCluster(c, 1)
	}})
}

// An "on" of these devices would undo a fence that a majority elsewhere may rely on (P1).
func TestNoUnfencingWithoutQuorum(t *testing.T) {
	for name, change := range map[string]func(*power.Device){
		"storage":     func(d *power.Device) { d.Storage = true },
		"poison pill": func(d *power.Device) { d.Completion = time.Minute },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: func(_ *sim.Host, d *agent.Deps) {
				sim.ChangeDevices(d, change)
			}, Script: func(c *sim.Cluster) {
				c.At(2).PowerOff(false)
				c.At(3).PowerOff(false)
				failsWith(c, c.At(1), client.CauseNoQuorum, c.Hosts()[1:], "")
				_, err := c.FenceOn(c.At(1), c.At(2), client.Act{})
				if err == nil || !strings.Contains(err.Error(), "could undo a fence") || c.At(2).Boot() != "" {
					c.Broken("fence on: %v; boot %q", err, c.At(2).Boot())
				}
				c.At(2).PowerOn()
				c.At(3).PowerOn()
			}})
		})
	}
}

// A cut-off host switches on a host that the majority has proved dead. Its VM runs once.
func TestPowerOnFromMinority(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
		left, others := fiveVoters(c)
		others[0].PowerOff(false)
		c.Recovered(time.Minute, others[0].N())
		c.Partition(left[:1], true)
		failsWith(c, left[0], client.CauseNoQuorum, c.Hosts()[1:], "")
		if answer, err := c.FenceOn(left[0], others[0], client.Act{}); err != nil || answer.Status != "done" {
			c.Broken("fence on: %+v, %v", answer, err)
		}
		c.Sleep(30 * time.Second)
		c.Partition(left[:1], false)
		oneCluster(c, 1)
	}})
}

func TestRejoinAfterRecovery(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
		left, lost := fiveVoters(c)
		for _, h := range lost {
			h.PowerOff(false)
		}
		c.Sleep(20 * time.Second)
		c.RecoverQuorum(left[0])
		c.Until("the other survivor to rejoin", time.Minute, func() bool { return left[1].LogsAside() == 1 })
		c.Sleep(20 * time.Second)
		for _, h := range lost {
			h.PowerOn()
		}
		c.Until("the lost hosts to set their logs aside", time.Minute, func() bool {
			return !slices.ContainsFunc(lost, func(h *sim.Host) bool {
				if a := h.Agent(); a != nil {
					if term, master := a.MasterTerm(); master && term.Generation == 1 {
						c.Broken("%s is a second master", h.ID)
					}
				}
				return h.LogsAside() == 0
			})
		})
		oneCluster(c, 2)
		wantAside(c, 0, left[0])
		wantAside(c, 1, c.Hosts()[1:]...)
	}})
}

// The two sides share only the store at first.
func TestTwoMastersAreReported(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
		left, lost := fiveVoters(c)
		c.Partition(left, true)
		c.Sleep(20 * time.Second)
		c.RecoverQuorumBeside(left[0], lost)
		for _, h := range lost {
			failsWith(c, h, client.CauseSecondMaster, left, "The ledger here is obsolete")
		}
		for _, h := range left {
			failsWith(c, h, client.CauseSecondMaster, lost, "Their ledger is obsolete")
		}
		wantAside(c, 0, lost...)
		c.Partition(left, false)
		oneCluster(c, 2)
		wantAside(c, 1, lost...)
	}})
}

// The quorum is recovered on both sides of a split. When they meet, the side with fewer hosts gives way. An operator
// had told the other side that those hosts are gone, which must not let it start their VMs afterwards.
func TestOneOfTwoRecoveredMastersGivesWay(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
		fiveVoters(c)
		larger, alone, away := c.Hosts()[:2], c.Hosts()[2:3], c.Hosts()[3:]
		for _, h := range away {
			h.KillAgent()
		}
		c.Partition(larger, true)
		c.Sleep(20 * time.Second)
		c.RecoverQuorumOnBoth(larger[0], alone[0])
		c.Until("two masters", time.Minute, func() bool {
			return larger[1].LogsAside() == 1 && leadsGeneration(larger[0], 2) && leadsGeneration(alone[0], 2)
		})
		c.Sleep(20 * time.Second)
		if err := c.SendRequest(larger[0], "/v1/hosts/"+string(alone[0].ID)+"/release", client.Act{By: "ann", Reason: "it is gone", Force: true}, nil); err != nil {
			c.Broken("release: %v", err)
		}
		starts := c.Count(sim.StartCall)
		c.Partition(larger, false)
		c.Until("one master to give way", 30*time.Second, func() bool { return alone[0].LogsAside() == 1 })
		for _, h := range away {
			h.StartAgent()
		}
		oneCluster(c, 3)
		wantAside(c, 0, larger[0])
		wantAside(c, 1, c.Hosts()[1:]...)
		if n := c.Count(sim.StartCall) - starts; n > 0 {
			c.Broken("%d VMs were started, although all were running", n)
		}
	}})
}

func leadsGeneration(h *sim.Host, generation uint64) bool {
	a := h.Agent()
	if a == nil {
		return false
	}
	term, leads := a.MasterTerm()
	return leads && term.Generation == generation
}

// A host that misses the restore of a backup has an older generation of the same log.
func TestRestoreSetsNothingAside(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		h := c.Follower()
		h.KillAgent()
		if err := c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: backupOf(c, c.Master(), false)}); err != nil {
			c.Broken("restore: %v", err)
		}
		comesBack(c, h)
		wantAside(c, 0, c.Hosts()...)
	}})
}

// fillingDisk is a data disk of 100 GiB. It notes the notifications about itself.
type fillingDisk struct {
	notices.Notifier
	freeMiB atomic.Uint64
	mu      sync.Mutex
	kinds   []string
}

func (d *fillingDisk) Run(context.Context) {}

func (d *fillingDisk) Notify(e notify.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if strings.HasPrefix(e.Kind, "data-dir") {
		d.kinds = append(d.kinds, e.Kind)
	}
}

func (d *fillingDisk) wrap(_ *sim.Host, deps *agent.Deps) {
	deps.Notifier = d
	deps.Space = func() (diskspace.Usage, error) {
		return diskspace.Usage{FreeBytes: d.freeMiB.Load() << 20, TotalBytes: 100 << 30}, nil
	}
	deps.Room = func() error {
		if d.freeMiB.Load() == 0 {
			return syscall.ENOSPC
		}
		return nil
	}
}

func TestDataDiskFills(t *testing.T) {
	disks := make([]fillingDisk, 3)
	for i := range disks {
		disks[i].freeMiB.Store(50000)
	}
	run(t, sim.Scenario{Seed: 1, Hosts: 2, Witnesses: 1, VMs: 2, Wrap: func(h *sim.Host, d *agent.Deps) { disks[h.N()-1].wrap(h, d) }, Script: func(c *sim.Cluster) {
		for i, h := range c.Hosts() { // the master, a follower and a witness
			disk := &disks[i]
			disk.freeMiB.Store(500)
			statusUntil(c, c.At(1), "a nearly full disk", func(st client.Status) bool {
				p, _ := problemOf(st, client.CauseDataDiskLow)
				return st.Healthy && p.Level == client.LevelWarning && strings.HasPrefix(p.Text(), string(h.ID)+": the data disk is nearly full: 500 of 102400 MiB")
			})
			disk.freeMiB.Store(0)
			failsWith(c, c.At(1), client.CauseDataDiskFull, []*sim.Host{h}, "no space left")
			disk.freeMiB.Store(50000)
			statusUntil(c, c.At(1), "enough space", func(st client.Status) bool {
				_, low := problemOf(st, client.CauseDataDiskLow)
				return st.Healthy && !low
			})
			disk.mu.Lock()
			if want := []string{notify.KindDataDirLow, notify.KindDataDir, notify.KindDataDirOK}; !slices.Equal(disk.kinds, want) {
				c.Broken("%s notified %v, want %v", h.ID, disk.kinds, want)
			}
			disk.mu.Unlock()
		}
	}})
}

// A master whose disk is full ends, and does not start again. The next one names the cause.
func TestMasterEndsOnFullDisk(t *testing.T) {
	disks := make([]fillingDisk, 3)
	for i := range disks {
		disks[i].freeMiB.Store(50000)
	}
	run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: func(h *sim.Host, d *agent.Deps) { disks[h.N()-1].wrap(h, d) }, Script: func(c *sim.Cluster) {
		m, other := c.Master(), c.Follower()
		disks[m.N()-1].freeMiB.Store(10)
		c.Sleep(15 * time.Second)
		m.KillAgent()
		failsWith(c, other, client.CauseDataDiskFull, []*sim.Host{m}, "little or no space left")
		disks[m.N()-1].freeMiB.Store(50000)
		m.StartAgent()
		statusUntil(c, other, "a healthy cluster", func(st client.Status) bool { return st.Healthy })
	}})
}

// The only voter after a quorum recovery fences none of the hosts that it cannot reach, but an
// operator can force a power-off through it (P3).
func TestOnlyVoterPowersOffOnlyByForce(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
		h := notMaster(c, 3)
		m := c.Master()
		for _, other := range c.Hosts() {
			other.KillAgent()
		}
		c.Isolate(m, true)
		c.RecoverQuorum(m)
		c.Sleep(time.Minute)
		off := func(force bool) error {
			return c.Operate(client.FencePath(h.ID, haven.ActionOff), client.Act{By: "sim", Reason: "it smokes", Force: force})
		}
		if err := off(false); err == nil || c.Count(sim.BMCOff) != 0 {
			c.Broken("without force: %v, and %d power-offs", err, c.Count(sim.BMCOff))
		}
		if err := off(true); err != nil || h.Boot() != "" {
			c.Broken("with force: %v, and the host is in boot %q", err, h.Boot())
		}
		c.Isolate(m, false)
	}})
}
