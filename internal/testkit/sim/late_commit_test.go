package sim_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// The master loses its majority during a commit. If the entry has reached the others, the next master
// commits it and the old one must send the alarm. If not, only the next master's own decision is announced.
func TestAlarmFollowsItsCommit(t *testing.T) {
	for command, alarm := range map[string]string{"open-incident": "incident-opened", "settle-guest": "vm-failed"} {
		t.Run(command+" lands late", func(t *testing.T) { interruptCommit(t, command, alarm, true) })
		t.Run(command+" never lands", func(t *testing.T) { interruptCommit(t, command, alarm, false) })
	}
}

// interruptCommit fails a host whose guest fits nowhere else, and cuts the master off when it commits command.
func interruptCommit(t *testing.T, command, alarm string, lands bool) {
	t.Helper()
	const hosts = 5
	var mail [hosts + 1]inbox
	var interrupt atomic.Pointer[func()]
	var ambiguous atomic.Bool
	s := cloudScenario("", func(c *sim.Cluster, victim *sim.Host) {
		boot(c, victim, "web")
		c.Cloud().Break(sim.CloudFaults{NoHost: true})
		c.Sleep(10 * time.Second)
		old := c.Master()
		cut := func(on bool) {
			if !lands {
				c.Isolate(old, on)
				return
			}
			for _, h := range c.Hosts() {
				if h != old {
					c.CutOneWay(h, old, on)
				}
			}
		}
		interrupt.Store(new(func() { cut(true) }))
		victim.PowerOff(false)
		c.Until("a commit with an unknown outcome", 5*time.Minute, ambiguous.Load)
		c.Until("another master", time.Minute, func() bool { m := c.Master(); return m != nil && m != old })
		cut(false)
		takenOver(c, victim)
		c.Sleep(30 * time.Second)
		var senders []int
		for n := range mail {
			for _, e := range mail[n].take(alarm) {
				if e.Host == victim.ID && e.Audience != notify.OnlyBrief { // The summary of a failure has the same kind.
					senders = append(senders, n)
				}
			}
		}
		if len(senders) != 1 || (senders[0] == old.N()) != lands {
			c.Broken("%s was sent by hosts %v; the old master is host %d", alarm, senders, old.N())
		}
	})
	s.Hosts, s.Unsettled = hosts, true
	s.Wrap = func(h *sim.Host, d *agent.Deps) {
		mail[h.N()].wrap(h, d)
		asked := d.Asked
		d.Asked = func(entry []byte) func(consensus.Outcome) {
			answered := asked(entry)
			if !strings.Contains(string(entry), command) {
				return answered
			}
			if f := interrupt.Swap(nil); f != nil {
				(*f)()
			}
			return func(o consensus.Outcome) {
				answered(o)
				if errors.Is(o.Err, election.ErrAmbiguous) {
					ambiguous.Store(true)
				}
			}
		}
	}
	run(t, s)
}

// Slow disks make the commits of hosts' reports time out again and again. A failover must not wait for the end of that.
func TestFailoverWhileReportsTimeOut(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Watchdogs: true, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		others := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return h == c.Master() })
		victim, restarted := others[0], others[1]
		for _, h := range others {
			h.SlowDisk(1100 * time.Millisecond)
		}
		restarted.KillAgent() // Its next agent declares its watchdog again.
		restarted.StartAgent()
		c.Sleep(20 * time.Second)
		victim.PowerOff(false)
		c.Recovered(2*time.Minute, victim.N())
		for _, h := range others {
			h.SlowDisk(0)
		}
	}})
}
