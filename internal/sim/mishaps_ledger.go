package sim

import (
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// restoreDeed is an operator who takes a backup of the ledger, and restores it later.
func restoreDeed(c *Cluster, _ *rand.Rand) func() {
	var b client.Backup
	if m := c.Master(); m == nil || c.Ask(m, client.PathBackup, &b) != nil {
		return nil
	}
	return c.lasting(func() {
		c.tell(true, nil, "an operator restores the ledger")
		_ = c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: b.File})
	})
}

// recoverDeed has all voters but the master lose their logs, and an operator go on from that one.
// The other agents start later.
func recoverDeed(c *Cluster, _ *rand.Rand) func() {
	m := c.Master()
	if m == nil {
		return nil
	}
	c.tell(true, m, "is the only one that keeps its log, and an operator recovers the quorum")
	c.lostAt = c.Now()
	for _, h := range c.hosts {
		if h.KillAgent(); h != m {
			h.raft.Wipe()
		}
	}
	err := agent.QuorumRecovery{
		Config: c.config, Host: m.ID, Raft: m.raft, Journal: journal{&life{h: m}}, By: "sim",
		Hello: func(context.Context, haven.HostID) (client.Hello, error) { return client.Hello{}, errGone },
		In:    strings.NewReader(clusterName + "\n"), Out: io.Discard, Log: slog.New(slog.DiscardHandler),
		Applied: func(at ledger.Position, entry []byte, words []error) { c.applied(m, at, entry, words) },
	}.Run(context.Background())
	if err != nil {
		c.fail("recover the quorum on %s: %v", m.ID, err)
	}
	m.StartAgent()
	return func() {
		for _, h := range c.hosts {
			h.StartAgent()
		}
	}
}
