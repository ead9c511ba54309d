package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// vmAnswer is what one forecast says about one VM.
type vmAnswer struct {
	recovers haven.Tri
	to       haven.HostID
	runs     client.Millis
}

func answerOf(to haven.HostID, runs client.Millis, uncertain bool) vmAnswer {
	if uncertain {
		return vmAnswer{recovers: haven.Unknown}
	}
	return vmAnswer{haven.TriOf(to != ""), to, runs}
}

// differences asks the other forecasts about the failure, and says where they and the status differ from the plan.
func (tr trial) differences(plan client.FailurePlan, status []promise) (all []string) {
	planned, whole := map[haven.VMID]vmAnswer{}, haven.Yes
	for _, vm := range plan.VMs {
		planned[vm.VM] = vmAnswer{recovers: vm.Recovers}
		switch {
		case vm.Hold == haven.HoldActionNone: // It is not meant to restart.
			planned[vm.VM] = vmAnswer{recovers: haven.No}
		case vm.Recovers == haven.Yes:
			planned[vm.VM] = vmAnswer{haven.Yes, vm.To, plan.Proved + *vm.Runs}
		case whole != haven.No:
			whole = vm.Recovers
		}
	}
	differs := func(format string, args ...any) {
		all = append(all, fmt.Sprintf("%s; the plan says: %s %+v", fmt.Sprintf(format, args...), plan.Summary, plan.VMs))
	}
	if len(status) > 0 && len(plan.VMs) > 0 && status[0].recovers != whole {
		differs("the status says %s %s", status[0].recovers, status[0].why)
	}
	for source, answers := range map[string]map[haven.VMID]vmAnswer{"what-if": tr.whatIf(), "drill": tr.drill()} {
		for id, got := range answers {
			// A drill measures the fence devices again, which changes the times a little.
			if want, ok := planned[id]; ok && (got.recovers != want.recovers || got.to != want.to || (got.runs-want.runs).Duration().Abs() > 2*time.Second) {
				differs("the %s says %+v of %s", source, got, sim.ShortVM(id))
			}
		}
	}
	var capacity client.Capacity
	if tr.ask("/v1/capacity", &capacity) == nil {
		lacksHost := slices.ContainsFunc(plan.VMs, func(vm client.PlannedVM) bool {
			return vm.Recovers == haven.No && (vm.Hold == haven.HoldCapacity || vm.Hold == haven.HoldNoHost) && vm.HeldBy == "" && !strings.Contains(vm.Why, "it has failed")
		})
		lost := slices.ContainsFunc(capacity.Worst, func(l client.CapacityLoss) bool { return slices.Equal(l.Hosts, plan.Hosts) })
		if (capacity.Survives == haven.Yes && lacksHost) || (lost && whole == haven.Yes) {
			differs("the capacity says: %s", capacity.Sentence)
		}
	}
	return all
}

// whatIf returns no answers for a host that has an open incident.
func (tr trial) whatIf() map[haven.VMID]vmAnswer {
	var w client.WhatIf
	answers := map[haven.VMID]vmAnswer{}
	if tr.ask("/v1/hosts/"+string(tr.victim.ID)+"/what-if", &w) != nil {
		return nil
	}
	for _, k := range w.Cases {
		for _, vm := range k.VMs {
			if k.Cause == string(tr.how) {
				answers[vm.VM] = answerOf(vm.To, vm.Runs, vm.Uncertain)
			}
		}
	}
	return answers
}

// drill returns no answers for the loss of mains, which a drill does not play.
func (tr trial) drill() map[haven.VMID]vmAnswer {
	var d client.Drill
	answers := map[haven.VMID]vmAnswer{}
	if tr.how == sim.MainsLoss || tr.ask("/v1/drill?fail="+string(tr.victim.ID), &d) != nil {
		return nil
	}
	for _, w := range d.Walks {
		for _, vm := range w.VMs {
			if w.Cause == string(tr.how) {
				answers[vm.VM] = answerOf(vm.To, vm.Runs, vm.Uncertain)
			}
		}
	}
	return answers
}

// expectOneAnswer checks that all forecasts answer, and say the same about each VM of a host that hangs.
func (d *desk) expectOneAnswer(victim *sim.Host, want ...haven.Tri) {
	tr := trial{d.Cluster, victim, sim.Hang}
	status, _ := tr.status()
	plan, err := tr.askPlan()
	if err != nil || len(plan.VMs) == 0 || len(tr.whatIf()) != len(plan.VMs) || len(tr.drill()) != len(plan.VMs) {
		d.Broken("an answer is missing; the plan is %+v, %v", plan, err)
		return
	}
	for _, difference := range tr.differences(plan, status) {
		d.Broken("%s", difference)
	}
	if !slices.Contains(want, status[0].recovers) {
		d.Broken("they say %s, want one of %v: %s", status[0].recovers, want, plan.Summary)
	}
}

func TestForecastsDoNotWaitForAHostThatIsOff(t *testing.T) {
	whenReady(t, installed(5, setup.Plan{}), func(d *desk) {
		off := otherThan(d.Cluster, d.h)
		off.PowerOff(true)
		d.Sleep(time.Minute)
		d.expect("haven fence confirm --yes --by maria --reason unplugged "+string(off.ID), cli.ExitOK)
		d.Recovered(time.Minute, off.N())
		d.Sleep(noticedWithin)
		d.expectOneAnswer(d.h, haven.Yes)
		d.expect("haven drill --fail {host}", cli.ExitOK, "would restart in about", "!stay down", "!inventory "+string(off.ID))
		d.h.PowerOff(false)
		d.Recovered(time.Minute, d.h.N())
	})
}

func TestNoForecastCountsOnAnUnstableHostWithoutAnAgent(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		unstable := otherThan(d.Cluster, d.h)
		for range 4 {
			unstable.KillAgent()
			d.Sleep(10 * time.Second)
			unstable.StartAgent()
			d.Sleep(15 * time.Second)
		}
		unstable.KillAgent()
		d.Sleep(15 * time.Second)
		d.expectOneAnswer(d.h, haven.Unknown, haven.No)
		d.expect("haven drill --fail {host}", cli.ExitOK, "!would restart in")
		d.Sleep(2 * time.Minute)
		d.expectOneAnswer(d.h, haven.No)
	})
}

// Both VMs would fit, but the one that starts first takes the only place that the other may have.
func TestStatusAndCapacityFollowTheStartOrder(t *testing.T) {
	whenReady(t, func(s *sim.Scenario) { s.Hosts, s.VMs = 3, 6 }, func(d *desk) {
		first, second, small := d.h.N(), d.h.N()+3, d.Master()
		small.Machine.Memory(2200) // It has room for a third VM, but not for a fourth.
		d.expect(fmt.Sprintf("haven vm set vm%d preferred_hosts=%s", first, small.ID), cli.ExitOK)
		d.expect(fmt.Sprintf("haven vm set vm%d allowed_hosts={host},%s start_after=vm%d", second, small.ID, first), cli.ExitOK)
		d.Sleep(noticedWithin)
		d.expectOneAnswer(d.h, haven.No)
		d.expect("haven capacity", cli.ExitOK, "If {host} failed, 1 VM would find no host")
		d.h.PowerOff(false)
		d.Recovered(time.Minute, first)
		d.Sleep(time.Minute)
		if at := d.World.RunsOn(sim.VMID(second)); len(at) > 0 {
			d.Broken("the second VM runs on %v", at)
		}
	})
}
