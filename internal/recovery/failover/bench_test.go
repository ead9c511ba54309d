package failover_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// BenchmarkPrediction measures one round of the master's loop, and one plan, with 1000 hosts and 20000 VMs.
func BenchmarkPrediction(b *testing.B) {
	c := largeSite(1000, 20)
	for _, vm := range c.s.VMs {
		vm.RequirementsEpoch, vm.Facts.Needs = 1, haven.VMNeeds{
			Listed: true, MachineType: "q35-39", Networks: []string{"bridge:br0"},
			Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/" + vm.Name}},
		}
	}
	capabilities := haven.HostCapabilities{Networks: []string{"bridge:br0"}}
	for i := range 40 {
		capabilities.MachineTypes = append(capabilities.MachineTypes, fmt.Sprint("q35-", i))
	}
	for id, v := range c.in.Hosts {
		v.Capabilities = capabilities
		c.in.Hosts[id] = v
	}
	var survey hostcheck.Survey
	var at ledger.Position
	for _, q := range survey.Due(noon(), c.s, at, func(haven.HostID) bool { return true }, nil) {
		survey.Record(noon(), q, slices.Repeat([]haven.NeedCheck{{Met: haven.Yes}}, len(q.Needs)))
	}
	planningInput := func() recovery.PlanningInput {
		at.Index++ // Nothing is reused after a change of the ledger.
		o, assessed := recovery.NewPlanningInput(c.s, c.in, c.cfg), survey.Assess(c.s, at, c.in.Hosts)
		hostcheck.Restrict(&o, c.s, assessed)
		if o.VMs = hostcheck.WithoutUnchecked(o.VMs, assessed); len(o.VMs) != len(c.s.VMs) {
			b.Fatalf("only %d VMs are checked", len(o.VMs))
		}
		return o
	}
	b.Run("placements", func(b *testing.B) {
		for b.Loop() {
			if o := planningInput(); len(failover.Stranded(o, o.Unplaced(), noLocks)) > 0 {
				b.Fatal("VMs are left without a host")
			}
		}
	})
	b.Run("readiness", func(b *testing.B) {
		for b.Loop() {
			if r := c.assess(); r.State != client.ReadinessReady {
				b.Fatal(r.Summary)
			}
		}
	})
	b.Run("plan", func(b *testing.B) {
		for b.Loop() {
			failover.PredictFailure(c.s, recovery.NewPredictor(c.s, c.in, c.cfg, c.f), planningInput(), c.ids[5:6]).Plan(recovery.Hung)
		}
	})
}
