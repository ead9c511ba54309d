package upgrade

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// programs are the builds of an earlier version, of the former version and of this one.
type programs struct{ old, former, now string }

// upgradePath is a way from an earlier version to this one.
type upgradePath struct {
	// viaFormer upgrades to the former version first, and from there host by host.
	viaFormer bool
	// oneDead lets the last host lose its power while the agents are stopped.
	oneDead bool
}

// upgradePathFrom spreads the paths over the earlier versions, because each takes a cluster of its own.
func upgradePathFrom(level int) upgradePath {
	switch level {
	case 1, 3:
		return upgradePath{oneDead: true}
	case 2:
		return upgradePath{viaFormer: true}
	case 5:
		return upgradePath{viaFormer: true, oneDead: true}
	}
	return upgradePath{}
}

// stop ends all agents, and returns the VMs that a dead host has lost.
func (u upgradePath) stop(c *cluster) (lost []string) {
	c.t.Helper()
	if !u.oneDead {
		c.stopAll()
		return nil
	}
	dead := c.machines[2]
	lost = strings.Fields(dead.ask("vms"))
	if len(lost) == 0 {
		c.t.Fatalf("no VM runs on %s: nothing would be tested", dead.name)
	}
	c.machines[0].stop()
	c.machines[1].stop()
	c.crash(dead, false)
	return lost
}

// upgrade starts the stopped cluster, and ends with this version on every host.
func (u upgradePath) upgrade(c *cluster, p programs, lost []string) {
	c.t.Helper()
	switch {
	case u.oneDead:
		u.upgradeBesideDeadHost(c, p, lost)
	case u.viaFormer:
		c.startAll(p.former)
		for _, m := range c.machines {
			c.settle(ledger.MinLevel)
			m.restart(p.now)
		}
	default:
		c.startAll(p.now)
	}
}

// upgradeBesideDeadHost checks that a dead host blocks neither the ledger's level nor the failover of its own VMs.
// The former version does wait for that host, so it must follow when this version raises the level.
func (u upgradePath) upgradeBesideDeadHost(c *cluster, p programs, lost []string) {
	c.t.Helper()
	first, second, dead := c.machines[0], c.machines[1], c.machines[2]
	if u.viaFormer {
		c.startAll(p.former)
		c.awaitFailover(dead, lost)
		first.restart(p.now)
		c.transferUntilRaised(first)
		c.awaitOneLedger(ledger.MinLevel)
		second.restart(p.now)
	} else {
		c.startAll(p.now)
		c.awaitFailover(dead, lost)
	}
	c.awaitOneLedger(ledger.MinLevel)

	dead.powerOn(p.old)
	dead.endsAsTooOld()
	dead.start(p.now)
	c.runVM(c.vms+1, dead)
}

// transferUntilRaised makes a machine the master, unless it has raised the ledger already.
func (c *cluster) transferUntilRaised(m *machine) {
	c.t.Helper()
	must.Retry(c.t, patience, retryEvery, string(m.name)+" has raised the level", func() error {
		level := strings.Fields(m.ask("ledger"))[1]
		if level == strconv.Itoa(ledger.MinLevel) {
			return nil
		}
		if err := c.post(client.PathTransfer, client.Act{To: m.name}); err != nil {
			return err
		}
		return fmt.Errorf("it is at level %s", level)
	})
}

func (c *cluster) stopAll() {
	c.t.Helper()
	for _, m := range c.machines {
		m.stop()
	}
}

// startAll starts the agent of each machine that has power.
func (c *cluster) startAll(program string) {
	c.t.Helper()
	for _, m := range c.machines {
		if !m.off {
			m.start(program)
		}
	}
}
