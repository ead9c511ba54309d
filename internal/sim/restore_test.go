package sim_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sim"
)

// TestRestoreCutOff loses the master while it restores its own ledger, so that no other one gets
// it. It must come back to the ledger that the others went on with (P7).
func TestRestoreCutOff(t *testing.T) {
	for name, dies := range map[string]bool{"it lives": false, "it dies before it writes an entry": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var lose func()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: func(_ *sim.Host, d *agent.Deps) {
				d.Log = slog.New(overheard{d.Log.Handler(), "restored user snapshot", func() { lose() }})
			}, Script: func(c *sim.Cluster) {
				m := c.Master()
				lose = func() {
					if c.Isolate(m, true); dies {
						m.KillAgent()
					}
				}
				restoreInVain(c, m)
				c.Sleep(30 * time.Second)
				c.Isolate(m, false)
				comesBack(c, m)
				m.KillAgent() // What it has on its disk is right, too.
				comesBack(c, m)
			}})
		})
	}
}

func restoreInVain(c *sim.Cluster, m *sim.Host) {
	var b client.Backup
	if err := c.Ask(m, client.PathBackup, &b); err != nil {
		c.Broken("no backup: %v", err)
	}
	if c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: b.File}) == nil {
		c.Broken("a restore that no majority has is said to be done")
	}
}

// comesBack has an agent run, and waits until its ledger is the master's.
func comesBack(c *sim.Cluster, h *sim.Host) {
	h.StartAgent()
	c.Until("its ledger to be the master's", time.Minute, func() bool {
		master, a := c.Master(), h.Agent()
		if master == nil || a == nil {
			return false
		}
		_, own, _ := a.Ledger().Fingerprint()
		_, theirs, _ := master.Agent().Ledger().Fingerprint()
		return own == theirs
	})
}

// overheard is a log that does something at one message.
type overheard struct {
	slog.Handler
	message string
	do      func()
}

func (o overheard) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == o.message {
		o.do()
	}
	return o.Handler.Handle(ctx, r)
}

func (o overheard) WithAttrs(attrs []slog.Attr) slog.Handler {
	return overheard{o.Handler.WithAttrs(attrs), o.message, o.do}
}
