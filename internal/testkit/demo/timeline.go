package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// recovering follows one failure, both through the API and in the simulated world.
type recovering struct {
	*player
	victim   haven.HostID
	cut      time.Time
	incident client.Incident
	printed  map[string]bool
}

// line is one line of a time line.
type line struct {
	at   time.Time
	what string
}

// finish waits for the end of the recovery and prints its time line.
func (r *recovering) finish(ctx context.Context) error {
	err := r.until(ctx, fmt.Sprintf("the VMs of %s run elsewhere and its incident is closed", r.victim), r.over)
	r.print()
	return err
}

// over says why the recovery is not over yet.
func (r *recovering) over(ctx context.Context) (string, error) {
	if why := r.findIncident(ctx); why != "" {
		return why, nil
	}
	if r.incident.Step != haven.StepClosed {
		return fmt.Sprintf("incident %s is %s; %s", r.incident.ID, r.incident.Step, r.incident.Hold.Detail), nil
	}
	if why := r.notOnce(); why != "" {
		return why, nil
	}
	var vms []client.VM
	if err := r.get(ctx, "/v1/vms", &vms); err != nil {
		return err.Error(), nil
	}
	n := 0
	for _, vm := range vms {
		if !vm.Protected {
			continue
		}
		n++
		if vm.Phase != "owned" || vm.State != haven.VMRunning || vm.Owner == r.victim {
			return fmt.Sprintf("%s is %s by %s and %s", vm.Name, vm.Phase, vm.Owner, vm.State), nil
		}
	}
	if n != len(r.vms) {
		return fmt.Sprintf("%d of %d VMs are protected", n, len(r.vms)), nil
	}
	return "", nil
}

// findIncident reads the incident that the cut led to, or says why there is none.
func (r *recovering) findIncident(ctx context.Context) string {
	if _, err := r.status(ctx); err != nil { // This also finds a new master.
		return err.Error()
	}
	id := r.incident.ID
	if id == "" {
		var all []client.Incident
		if err := r.get(ctx, "/v1/incidents", &all); err != nil {
			return err.Error()
		}
		for _, in := range all {
			if in.Host == r.victim && in.OpenedAt.After(r.cut) {
				id = in.ID
			}
		}
	}
	if id == "" {
		return "no incident is open"
	}
	var in client.Incident
	if err := r.get(ctx, "/v1/incidents/"+string(id), &in); err != nil {
		return err.Error()
	}
	r.incident = in
	return ""
}

// print writes the lines of the time line that are new.
func (r *recovering) print() {
	if r.printed == nil {
		r.printed = map[string]bool{}
	}
	for _, l := range r.timeline() {
		if !r.printed[l.what] {
			r.printed[l.what] = true
			fmt.Fprintf(r.out, "%8s  %s\n", seconds(l.at.Sub(r.cut)), l.what)
		}
	}
}

// timeline merges what really happened with what Haven recorded.
func (r *recovering) timeline() []line {
	in := r.incident
	lines := []line{
		{in.SuspectedAt, fmt.Sprintf("Haven notices that %s is silent.", r.victim)},
		{in.ClosedAt, "Haven closes the incident."},
	}
	for _, e := range r.truth.since(r.cut) {
		switch e.Kind {
		case world.PowerOff:
			lines = append(lines, line{e.at, fmt.Sprintf("%s loses power.", e.Machine)})
		case world.VMRuns:
			lines = append(lines, line{e.at, fmt.Sprintf("%s runs on %s, started %s.", r.names[e.VM], e.Machine, startedBy(e.How))})
		case world.PowerOn, world.Broken:
			lines = append(lines, line{e.at, e.Text})
		default: // not part of the story
		}
	}
	for _, e := range in.Timeline {
		if what := stepText(in, e); what != "" {
			lines = append(lines, line{e.At, what})
		}
	}
	for _, vm := range in.VMs {
		lines = append(lines, line{vm.OrderedAt, fmt.Sprintf("Haven orders %s to start %s.", vm.Owner, vm.Name)})
	}
	lines = slices.DeleteFunc(lines, func(l line) bool { return l.at.IsZero() })
	slices.SortStableFunc(lines, func(a, b line) int { return a.at.Compare(b.at) })
	return lines
}

func startedBy(how world.How) string {
	if how == world.ByOrder {
		return "by Haven"
	}
	return string(how)
}

// stepText describes an incident's step, or returns "" for one that other lines cover.
func stepText(in client.Incident, e client.TimelineEntry) string {
	switch p := in.Proof; {
	case e.Step == haven.StepConfirmed:
		return fmt.Sprintf("The master, %s, opens an incident for %s.", e.By, in.Host)
	case e.Step == haven.StepFencing:
		return fmt.Sprintf("Haven tries to power %s off through its BMC.", in.Host)
	case e.Step != haven.StepProved || p == nil:
		return ""
	case p.Kind == haven.ProofPowerOff:
		return fmt.Sprintf("Proof: the BMC reports to %s that %s is off.", p.By, in.Host)
	case p.Kind == haven.ProofLease:
		return fmt.Sprintf("Proof: the storage lease of %s has run out, and its NFS sessions are ended.", in.Host)
	default:
		return fmt.Sprintf("Proof (%s): %s", p.Kind, p.Detail)
	}
}
