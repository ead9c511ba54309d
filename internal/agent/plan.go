package agent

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
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/readiness"
	"github.com/haven-ha/haven/vmrestart"
)

// guessedStart is how long a start takes while none was measured.
const guessedStart = 5 * time.Second

// planFailure tells what would happen if the named hosts failed now.
func (a *Agent) planFailure(ctx context.Context, names string) (any, error) {
	m := a.masterState()
	if m == nil {
		return nil, fmt.Errorf("only a master can plan: %w", haven.ErrUnavailable)
	}
	failed, err := a.hypervisorsNamed(names)
	if err != nil {
		return nil, api.BadRequest(err)
	}
	waits := a.lockWaits(ctx, failed)
	select {
	case a.planning <- struct{}{}:
		defer func() { <-a.planning }()
	case <-ctx.Done():
		return nil, fmt.Errorf("others are planned first: %w", haven.ErrUnavailable)
	}
	o, ok := a.outlook(m)
	if !ok {
		return nil, fmt.Errorf("the master has not looked at the hosts yet: %w", haven.ErrUnavailable)
	}
	p := client.FailurePlan{Hosts: failed, VMs: []client.PlannedVM{}, NoMajority: a.noMajority(failed...)}
	var f recovery.Forecast
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		start, measured := recovery.StartTook(s)
		if measured == 0 {
			start = guessedStart
		}
		p.Start, p.Measured = client.MillisOf(start), measured
		f = o.Forecast(s, failed, start)
	})
	a.estimateProof(&p)
	fillPlan(&p, o, f)
	addLockWaits(&p, waits)
	return p, nil
}

// hypervisorsNamed reads a list of hosts, with commas between them.
func (a *Agent) hypervisorsNamed(names string) ([]haven.HostID, error) {
	var all []haven.HostID
	for name := range strings.SplitSeq(names, ",") {
		id := haven.HostID(name)
		if h, ok := a.cfg.Host(id); !ok || h.Role == haven.RoleWitness {
			return nil, fmt.Errorf("fail: %q is not a hypervisor of this cluster", name)
		}
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	return all, nil
}

// estimateProof says how long it takes until the hosts are proved dead.
func (a *Agent) estimateProof(p *client.FailurePlan) {
	d := detectorcfg.Of(a.cfg)
	read := time.Duration(d.OffReadings-1) * d.OffGap
	p.OffProved = client.MillisOf(max(d.SuspectAfter, time.Duration(d.OffBeatAge*float64(d.BeatInterval))) + read)
	p.Fenced = client.MillisOf(max(d.Silence, d.StaleAfter+time.Duration(d.Rounds)*d.Round) + read)
	ready := a.readiness()
	for _, id := range p.Hosts {
		if len(a.fences[id]) == 0 || readiness.CannotFence(ready, id) {
			p.Unproved = append(p.Unproved, id)
		}
	}
}

func fillPlan(p *client.FailurePlan, o recovery.Outlook, f recovery.Forecast) {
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
