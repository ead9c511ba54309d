package sim_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestPlantedHistories proves that the check of the ledger's history sees (P7).
func TestPlantedHistories(t *testing.T) {
	race.Skip(t)
	const illegal = "history is not linearizable"
	for _, tt := range []struct {
		name, want string
		s          sim.Scenario
	}{
		{"all ledgers lose a write that was acknowledged", "not what its entries make", sim.Scenario{Script: loseWrite}},
		{"a read is stale", illegal, misled("", func(o *consensus.Outcome) { o.Index-- })},
		{"a read sees what nobody has asked for yet", illegal, misled("", func(o *consensus.Outcome) { o.Index += 100 })},
		{"a write is acknowledged where the log does not have it", illegal, misled("commit-order", func(o *consensus.Outcome) { o.Index++ })},
		{"a write failed for certain, and happened", illegal, misled("commit-order", func(o *consensus.Outcome) { o.Err = haven.ErrNotMaster })},
		{"a write was rejected, and happened", illegal, misled("commit-order", func(o *consensus.Outcome) { o.Results = []error{haven.ErrNotFound} })},
		{"a write may have happened, and did", "", misled("commit-order", func(o *consensus.Outcome) { *o = consensus.Outcome{Err: election.ErrAmbiguous} })},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			tt.s.Seed, tt.s.VMs, tt.s.Unsettled = 1, 3, true
			got := strings.Join(sim.Play(t, tt.s).Violations, "\n")
			if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// loseWrite takes a disarm out of all ledgers alike, so that they still agree.
func loseWrite(c *sim.Cluster) {
	must := func(err error) {
		if err != nil {
			c.Broken("%v", err)
		}
	}
	before, err := c.Master().Agent().Ledger().Snapshot()
	must(err)
	must(c.Operate("/v1/disarm", client.Act{By: "sim", Reason: "to be lost"}))
	c.Sleep(2 * time.Second)
	for _, h := range c.Hosts() {
		must(h.Agent().Ledger().Restore(before))
	}
	must(c.Operate(client.PathPowerOffLimitReset, client.Act{By: "sim", Reason: "the log goes on"}))
}

// misled is a change of master and a recovery, in which the outcomes of one kind of command are
// changed; without a kind, those of reads.
func misled(kind string, change func(*consensus.Outcome)) sim.Scenario {
	return sim.Scenario{
		Wrap: func(_ *sim.Host, d *agent.Deps) {
			asked := d.Asked
			d.Asked = func(entry []byte) func(consensus.Outcome) {
				answered := asked(entry)
				return func(o consensus.Outcome) {
					if (entry == nil) == (kind == "") && bytes.Contains(entry, []byte(kind)) {
						change(&o)
					}
					answered(o)
				}
			}
		},
		Script: func(c *sim.Cluster) {
			h := c.Master()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
		},
	}
}
