package views

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/platform"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// Incidents returns the views of all incidents.
func (vw *Views) Incidents() []client.Incident {
	out := []client.Incident{}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		actions := vw.ActionsRequired(s)
		for _, in := range s.Incidents {
			v := incidentView(s, in)
			v.VMs = append(v.VMs, platform.IncidentGuests(s, vw.d.Config.Current(), in)...)
			addWaiting(&v, s, actions)
			v.Timeline, v.Recording = nil, vw.d.Detector.Recording(in.ID)
			out = append(out, v)
		}
	})
	slices.SortFunc(out, func(x, y client.Incident) int { return y.OpenedAt.Compare(x.OpenedAt) })
	return out
}

// Incident returns the view of one incident.
func (vw *Views) Incident(id haven.IncidentID) (v client.Incident, err error) {
	err = fmt.Errorf("incident %q: %w", id, haven.ErrNotFound)
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := s.Incidents[id]; in != nil {
			v, err = incidentView(s, in), nil
			v.VMs = append(v.VMs, platform.IncidentGuests(s, vw.d.Config.Current(), in)...)
			addWaiting(&v, s, vw.ActionsRequired(s))
			v.Recording = vw.d.Detector.Recording(id)
		}
	})
	return v, err
}

func incidentView(s *ledger.State, in *ledger.Incident) client.Incident {
	v := client.Incident{
		ID: in.ID, Host: in.Host, Boot: in.Boot, Step: in.Step, Verdict: in.Verdict, Hold: recovery.IncidentHold(in),
		SuspectedAt: in.SuspectedAt, OpenedAt: in.OpenedAt, ClosedAt: in.ClosedAt, Outcome: in.Outcome, Proof: in.Proof,
		Dropped: in.Dropped, Response: in.Response, PartialProof: in.Partial,
	}
	for _, f := range in.Attempts {
		v.Attempts = append(v.Attempts, client.FenceAttempt{
			N: f.N, Action: f.Action, By: f.By, BegunAt: f.BegunAt, EndedAt: f.EndedAt, Proved: f.Proved, Detail: f.Detail,
			NothingSent: f.NothingSent,
		})
	}
	for _, e := range in.Timeline {
		v.Timeline = append(v.Timeline, client.TimelineEntry{At: e.At, Term: e.Term, By: e.By, Step: e.Step, What: e.What, Evidence: e.Evidence})
	}
	for _, id := range in.VMs {
		vm := s.VMs[id]
		if vm == nil {
			continue
		}
		iv := client.IncidentVM{VM: id, Name: vm.Name, Phase: string(vm.Phase), Owner: vm.Owner, Epoch: vm.Epoch, Hold: vm.Hold}
		if o := vm.Order; o != nil && o.Incident == in.ID {
			iv.OrderedAt, iv.Status, iv.ReportedAt, iv.Explanation = o.CommittedAt, o.Status, o.ReportedAt, o.Detail
		}
		v.VMs = append(v.VMs, iv)
	}
	return v
}

// IncidentsOf filters incidents by host and state, if given.
func IncidentsOf(all []client.Incident, host haven.HostID, state string) (any, error) {
	if state != "" && state != "open" && state != "closed" {
		return nil, api.BadRequest(fmt.Errorf("state %.30q: want open or closed", state))
	}
	return slices.DeleteFunc(all, func(in client.Incident) bool {
		return host != "" && in.Host != host || state != "" && (state == "closed") != (in.Step == haven.StepClosed)
	}), nil
}
