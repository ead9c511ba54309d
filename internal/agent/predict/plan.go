package predict

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/failover"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// GuessedStart is the assumed duration of a VM start until one has been measured.
const GuessedStart = 5 * time.Second

// planSurveyTimeout is how long a plan waits for fresh answers. A forwarded request has peer.OperatorTimeout.
const planSurveyTimeout = 1200 * time.Millisecond

// planFailure returns what would happen if the named hosts failed now.
func (pl *Planner) planFailure(ctx context.Context, names string) (any, error) {
	m := pl.d.Master.CurrentTerm()
	if m == nil {
		return nil, fmt.Errorf("only a master can plan: %w", haven.ErrUnavailable)
	}
	failed, err := pl.HypervisorsNamed(names)
	if err != nil {
		return nil, api.BadRequest(err)
	}
	waits := pl.LockWaits(ctx, failed)
	select {
	case pl.planning <- struct{}{}:
		defer func() { <-pl.planning }()
	case <-ctx.Done():
		return nil, fmt.Errorf("the master is busy with other plans; try again: %w", haven.ErrUnavailable)
	}
	o, ok := pl.Outlook(m)
	if !ok {
		return nil, fmt.Errorf("the master has not checked the hosts yet; try again: %w", haven.ErrUnavailable)
	}
	p := client.FailurePlan{Hosts: failed, VMs: []client.PlannedVM{}, NoMajority: pl.NoMajority(failed...)}
	var f recovery.Forecast
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		start, measured := recovery.StartTook(s)
		if measured == 0 {
			start = GuessedStart
		}
		p.Start, p.Measured = client.MillisOf(start), measured
		f = o.Forecast(s, failed, start)
	})
	pl.estimateProof(&p)
	FillPlan(&p, o, f)
	addLockWaits(&p, waits)
	return p, nil
}

// HypervisorsNamed parses a comma-separated list of hypervisors, and drops duplicates.
func (pl *Planner) HypervisorsNamed(names string) ([]haven.HostID, error) {
	var all []haven.HostID
	for name := range strings.SplitSeq(names, ",") {
		id := haven.HostID(name)
		if h, ok := pl.d.Config.Current().Host(id); !ok || h.Role == haven.RoleWitness {
			return nil, fmt.Errorf("fail: %q is not a hypervisor of this cluster", name)
		}
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	return all, nil
}

// estimateProof adds to a plan how long it would take to prove the hosts dead.
func (pl *Planner) estimateProof(p *client.FailurePlan) {
	d := detectorcfg.Of(pl.d.Config.Current())
	read := time.Duration(d.OffReadings-1) * d.OffGap
	p.OffProved = client.MillisOf(max(d.SuspectAfter, time.Duration(d.OffBeatAge*float64(d.BeatInterval))) + read)
	p.Fenced = client.MillisOf(max(d.Silence, d.StaleAfter+time.Duration(d.Rounds)*d.Round) + read)
	ready := pl.Readiness()
	for _, id := range p.Hosts {
		if len(pl.d.Power.Levels(id)) == 0 && len(pl.d.Power.Storage(id)) > 0 {
			p.OffProved = p.Fenced // No BMC finds it off.
		}
		if len(pl.d.Power.Levels(id))+len(pl.d.Power.Storage(id)) == 0 || failover.CannotFence(ready, id) {
			p.Unproved = append(p.Unproved, id)
		}
	}
}

// FillPlan adds each VM's forecast placement and start time to a plan.
func FillPlan(p *client.FailurePlan, o recovery.Outlook, f recovery.Forecast) {
	vms := map[haven.VMID]*vmrestart.PlanVM{}
	for i := range o.VMs {
		vms[o.VMs[i].ID] = &o.VMs[i]
	}
	for _, placed := range f.Placed {
		v := plannedVM(vms[placed.VM], placed)
		if runs, ok := f.Runs[placed.VM]; ok {
			ms := client.MillisOf(runs)
			v.Runs, p.All = &ms, max(p.All, ms)
		}
		if v.To == "" && v.Hold != haven.HoldActionNone {
			p.Left++
			if v.Hold == haven.HoldCapacity {
				p.MissingMiB += vms[placed.VM].MemoryMiB + vms[placed.VM].OverheadMiB
			}
		}
		p.VMs = append(p.VMs, v)
	}
}

// addLockWaits adds the waits to a plan. They count from the proof, because a host may
// renew its leases until it is powered off.
func addLockWaits(p *client.FailurePlan, waits []client.LockWait) {
	p.Locks, p.All = waits, 0
	for i := range p.VMs {
		vm := &p.VMs[i]
		if vm.To == "" {
			continue
		}
		var longest client.LockWait
		for _, w := range waits {
			if slices.Contains(w.VMs, vm.VM) && longest.End != client.LockEndNever && (w.End == client.LockEndNever || w.Wait > longest.Wait) {
				longest = w
			}
		}
		switch next, tried := nextStartAfter(longest.Wait.Duration()); {
		case longest.End == client.LockEndNever || !tried:
			until := fmt.Sprintf("until %s boots again", vm.From)
			if !tried {
				until = "for longer than Haven retries a start"
			}
			vm.Why = fmt.Sprintf("%s could take it, but its disks on %s stay locked %s", vm.To, longest.Place, until)
			vm.To, vm.Hold, vm.Runs = "", haven.HoldLocked, nil
			p.Left++
			p.Locked++
		case vm.Runs != nil:
			runs := *vm.Runs + client.MillisOf(next)
			vm.Runs, vm.LockWait, p.All = &runs, client.MillisOf(next), max(p.All, runs)
		}
	}
}

// nextStartAfter returns when a start is first tried after a wait for locks. Retries
// become rarer after ledger.LockPatience; tried is false if they run out before.
func nextStartAfter(wait time.Duration) (next time.Duration, tried bool) {
	next = min(wait, ledger.LockPatience)
	for _, delay := range recovery.RetryDelays() {
		if next < wait {
			next += delay
		}
	}
	return next, next >= wait
}

// SurveyAndPlan rechecks the needs of the named hosts' VMs, and then plans for the failure of those
// hosts. While another plan is being computed, it skips the recheck.
func (pl *Planner) SurveyAndPlan(ctx context.Context, names string) (any, error) {
	if failed, err := pl.HypervisorsNamed(names); err == nil {
		pl.surveyUrgently(ctx, failed)
	}
	return pl.planFailure(ctx, names)
}

func (pl *Planner) surveyUrgently(ctx context.Context, hosts []haven.HostID) {
	select {
	case pl.planning <- struct{}{}:
		defer func() { <-pl.planning }()
	default:
		return
	}
	ctx, cancel := context.WithTimeout(ctx, planSurveyTimeout)
	defer cancel()
	if m := pl.d.Master.CurrentTerm(); m != nil {
		pl.d.Survey.Round(ctx, m, hosts)
	}
}
