package sim_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/backup"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// TestRestoreCutOff loses the master while it restores its own ledger, so that no other one gets
// it. It must come back to the ledger that the others went on with (P7).
func TestRestoreCutOff(t *testing.T) {
	for name, tt := range map[string]struct{ dies, longer bool }{
		"it lives":                          {},
		"it dies before it writes an entry": {dies: true},
		"the backup is of a longer log":     {longer: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var lose func()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: func(_ *sim.Host, d *agent.Deps) {
				d.Log = slog.New(overheard{d.Log.Handler(), "restored user snapshot", func() { lose() }})
			}, Script: func(c *sim.Cluster) {
				m := c.Master()
				lose = func() {
					if c.Isolate(m, true); tt.dies {
						m.KillAgent()
					}
				}
				restoreInVain(c, backupOf(c, m, tt.longer))
				c.Sleep(30 * time.Second)
				c.Isolate(m, false)
				comesBack(c, m)
				m.KillAgent() // What it has on its disk is right, too.
				comesBack(c, m)
			}})
		})
	}
}

// TestRestoreOfLongerLog restores what a cluster that was begun anew is given. Its masters go on
// deciding, though the log is shorter than the backup's was (P7).
func TestRestoreOfLongerLog(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		if err := c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: backupOf(c, c.Master(), true)}); err != nil {
			c.Broken("restore: %v", err)
		}
		c.Sleep(15 * time.Second)
		h := c.Master()
		h.PowerOff(false)
		c.Recovered(time.Minute, h.N())
	}})
}

func TestBackupHidesAConsolePasswordAndItsRestoreBringsItBack(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		id, console := sim.VMID(7), "<graphics type='vnc' passwd='"+consolePassword+"'/></devices>"
		definition := bytes.Replace(world.XML(id, "template", 64), []byte("</devices>"), []byte(console), 1)
		definitionIn := func(s *ledger.State) (xml []byte) {
			if vm := s.RecordOf(id); vm != nil {
				xml, _ = vm.Definition.Unpack() // An error leaves it empty.
			}
			return xml
		}
		awaitRecord := func(what string, want []byte) {
			c.Until(what, 5*time.Minute, func() (has bool) {
				c.Ledger(func(s *ledger.State) { has = bytes.Equal(definitionIn(s), want) })
				return has
			})
		}
		home := c.Master()
		home.Machine.UserDefine(definition)
		awaitRecord("the template's record", definition)

		file := backupOf(c, c.Master(), false)
		_, snapshot, _ := backup.Read(file) // ReadSnapshot fails too.
		saved, _, err := ledger.ReadSnapshot(snapshot)
		if err != nil {
			c.Broken("read the backup: %v", err)
			return
		}
		if xml := definitionIn(saved); bytes.Contains(xml, []byte(consolePassword)) || !bytes.Contains(xml, []byte("<listen type='none'/>")) {
			c.Broken("the backup has %s", xml)
		}

		home.Machine.UserUndefine(id)
		awaitRecord("the end of its record", nil)
		if err := c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: file}); err != nil {
			c.Broken("restore: %v", err)
		}
		awaitRecord("its record with the password", definition)
	}})
}

// backupOf is a backup of the master's ledger; if longer, as a cluster that has run for a month has it.
func backupOf(c *sim.Cluster, m *sim.Host, longer bool) []byte {
	must := func(err error) {
		if err != nil {
			c.Broken("no backup: %v", err)
		}
	}
	var b client.Backup
	if must(c.Ask(m, client.PathBackup, &b)); !longer {
		return b.File
	}
	h, state, err := backup.Read(b.File)
	must(err)
	nothing, err := ledger.Encode(ledger.RaiseLevel{Level: 1})
	must(err)
	st := ledger.NewStore()
	must(st.Restore(state))
	h.Index = 1_000_000
	st.Apply(h.Index, h.Term, nothing)
	state, err = st.Snapshot()
	must(err)
	file, err := backup.Write(h, state)
	must(err)
	return file
}

func restoreInVain(c *sim.Cluster, file []byte) {
	if c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: file}) == nil {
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

// TestRestoreOverUnansweredStart restores the ledger after a start has failed whose agent did not
// live to hear of it. The order stands no more and cannot be refused: people must be told (P7, P9).
func TestRestoreOverUnansweredStart(t *testing.T) {
	race.Skip(t)
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		h := c.Follower()
		h.Machine.Refuse(errors.New("not now"))
		c.Once(sim.Is(sim.StartCall), func(sim.Event) { h.KillAgent() })
		h.Machine.UserStop(sim.VMID(h.N()), true)
		c.Until("the start", time.Minute, func() bool { return !h.Up() })
		var b client.Backup
		err := c.Ask(c.Master(), client.PathBackup, &b)
		if err = errors.Join(err, c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: b.File, Force: true})); err != nil {
			c.Broken("no restore: %v", err)
		}
		c.Sleep(time.Second)
		h.StartAgent()
		c.Calm(30 * time.Second)
		c.Ledger(func(s *ledger.State) {
			if hold := s.VMs[sim.VMID(h.N())].Hold; hold.Reason != haven.HoldOrderUnknown || !strings.Contains(hold.Detail, "Reboot") {
				c.Broken("the hold is %+v", hold)
			}
		})
	}})
}
