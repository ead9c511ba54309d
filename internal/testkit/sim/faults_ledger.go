package sim

import (
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// restoreAction backs up the ledger, and restores it later.
func restoreAction(c *Cluster, _ *rand.Rand) func() { return c.backUp(false) }

// forcedRestoreAction restores a backup by force, soon after a VM was asked to migrate or has stopped.
func forcedRestoreAction(c *Cluster, r *rand.Rand) func() {
	restore := c.backUp(true)
	if r.IntN(2) == 0 {
		moveAction(c, r)
	} else {
		c.crash(c.vms.any(r))
	}
	return restore
}

func (c *Cluster) backUp(force bool) (restore func()) {
	var b client.Backup
	if m := c.Master(); m == nil || c.Ask(m, client.PathBackup, &b) != nil {
		return nil
	}
	return c.undoOnce(func() {
		c.recordFault(true, nil, "an operator restores the ledger")
		_ = c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: b.File, Force: force})
	})
}

// recoverAction wipes the Raft logs of all hosts but the master, and recovers the quorum there. The other
// agents start later.
func recoverAction(c *Cluster, _ *rand.Rand) func() {
	m := c.Master()
	if m == nil {
		return nil
	}
	c.recoverOn(m, nil)
	return c.startAgents
}

// oldVoterFault is a recovery after which one voter of at least three returns with its old log,
// which it has to set aside by itself.
func oldVoterFault(c *Cluster, r *rand.Rand) func() {
	m := c.Master()
	old := c.otherHypervisor(r, m)
	if a := old.Agent(); m == nil || a == nil || len(a.Voters()) < 3 {
		return nil
	}
	c.recoverOn(m, old)
	c.recordFault(true, old, "returns with its old log")
	c.startAgents()
	return c.undoOnce(func() {})
}

// recoverOn kills all agents and recovers the quorum from m's log. Of the other hosts, only spared keeps
// its log.
func (c *Cluster) recoverOn(m, spared *Host) {
	for _, h := range c.hosts {
		if h.KillAgent(); h != m && h != spared {
			h.raft.Wipe()
		}
	}
	c.RecoverQuorum(m)
}

// RecoverQuorum ends a host's agent, makes the host the only voter, and starts its agent.
func (c *Cluster) RecoverQuorum(m *Host) {
	c.recordFault(true, m, "is the one on which an operator recovers the quorum")
	c.lostAt = c.Now()
	m.KillAgent()
	err := system.QuorumRecovery{
		Config: c.config, Host: m.ID, Raft: m.raft, Journal: journal{&processRun{h: m}}, By: "sim",
		Hello: func(context.Context, haven.HostID, peer.None) (peer.Hello, error) { return peer.Hello{}, errGone },
		In:    strings.NewReader(clusterName + "\n"), Out: io.Discard, Log: slog.New(slog.DiscardHandler),
		Applied: func(at ledger.Position, entry []byte, words []error) { c.applied(m, at, entry, words) },
	}.Run(context.Background())
	if err != nil {
		c.fail("recover the quorum on %s: %v", m.ID, err)
	}
	m.StartAgent()
}

func (c *Cluster) startAgents() {
	for _, h := range c.hosts {
		h.StartAgent()
	}
}

// LogsAside counts the Raft logs that the host's agents have set aside.
func (h *Host) LogsAside() int { return len(h.raft.Aside()) }
