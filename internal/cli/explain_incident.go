package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/plain"
)

const timestampLayout = "2006-01-02 15:04:05.000 MST"

func (a *app) showIncident(in client.Incident) {
	a.showSummary(in.Summary, 0)
	a.printf("\n")
	a.showActionsRequired(otherActions(in.ActionRequired, in.Summary))
	zero := summary.IncidentStart(in)
	a.printField("Incident", fmt.Sprintf("%s, of %s", in.ID, cmp.Or(string(in.Host), plain.ListAtMost(in.Hosts, 10))))
	a.printField("Verdict", string(in.Verdict))
	a.printField("Step", string(in.Step))
	if in.Hold.Reason != "" {
		a.printField("Held", a.holdText(in.Hold, in.HoldText))
	}
	if !in.SuspectedAt.IsZero() {
		a.printField("Suspected", in.SuspectedAt.UTC().Format(timestampLayout))
	}
	a.printField("Opened", fmt.Sprintf("%s, %s ago", in.OpenedAt.UTC().Format(timestampLayout), shortDuration(a.Now().Sub(in.OpenedAt))))
	if !in.ClosedAt.IsZero() {
		a.printField("Closed", fmt.Sprintf("%s, after %s", in.ClosedAt.UTC().Format(timestampLayout), precise(in.ClosedAt.Sub(zero))))
	}
	if in.Response != "" {
		a.printField("Response", cmp.Or(in.ResponseText, summary.Response(in.Response)))
	}
	if in.Outcome != "" {
		a.printField("Outcome", in.Outcome)
	}
	a.printField("Boot", orDash(string(in.Boot)))
	if in.Recording != nil {
		a.printField("Recording", fmt.Sprintf("%s on %s", in.Recording.Path, in.Recording.Host))
	}
	if in.Host != "" {
		a.showFencing(in, zero)
	}
	a.showIncidentVMs(in, zero)
	a.printf("\nTime line from %s\n", zero.UTC().Format(timestampLayout))
	names := incidentNames(in)
	var shown [][]haven.Evidence
	if in.Proof != nil {
		shown = append(shown, in.Proof.Evidence)
	}
	for _, e := range in.Timeline {
		a.printHanging(fmt.Sprintf("%9s  %-10s  ", since(zero, e.At), e.Step), strings.TrimPrefix(fmt.Sprintf("%s: %s", e.By, e.What), ": "))
		indent := strings.Repeat(" ", evidenceIndent)
		// One verdict often leads to several steps; its evidence is shown once.
		if len(e.Evidence) > 0 && slices.ContainsFunc(shown, func(s []haven.Evidence) bool { return slices.Equal(s, e.Evidence) }) {
			a.printWrapped(indent, "Same evidence as above")
			continue
		}
		a.showEvidence(indent, e.Evidence, names)
		shown = append(shown, e.Evidence)
	}
	if in.Dropped > 0 {
		a.printWrapped("", "Dropped from the middle: "+plain.Count(in.Dropped, "line"))
	}
}

// evidenceIndent is the column of the evidence below a timeline entry.
const evidenceIndent = 25

func (a *app) showFencing(in client.Incident, zero time.Time) {
	a.printf("\nProof\n")
	if in.PartialProof != nil {
		a.showProof(*in.PartialProof, incidentNames(in))
	}
	switch {
	case in.Proof != nil:
		a.showProof(*in.Proof, incidentNames(in))
	case in.PartialProof != nil:
		a.printWrapped("  ", "The host is not confirmed off, so only the VMs that this proof covers restart elsewhere.")
	case in.Step == haven.StepClosed:
		a.printWrapped("  ", "None: the incident ended without one.")
	default:
		a.printWrapped("  ", "None yet: the host is not confirmed off.")
	}
	if len(in.Attempts) == 0 {
		return
	}
	a.printf("\nFencing attempts\n")
	t := newTable("#", "ACTION", "BY", "STARTED", "TOOK", "CONFIRMED")
	for _, f := range in.Attempts {
		end := "running"
		if !f.EndedAt.IsZero() {
			end = precise(f.EndedAt.Sub(f.BegunAt))
		}
		sent := ""
		if f.NothingSent {
			sent = "No power command was sent"
		}
		t.row([]string{fmt.Sprint(f.N), string(f.Action), string(f.By), since(zero, f.BegunAt), end, yesNo(f.Proved)}, sent, f.Detail)
	}
	a.printTable(t)
}

func (a *app) showProof(p haven.Proof, names plain.Names) {
	text := plain.Proof(p)
	a.printWrapped("  ", text)
	if detail := p.Detail; p.Kind != haven.ProofOperator && !strings.Contains(text, detail) {
		a.printWrapped("  ", plain.Capital(p.Detail))
	}
	a.printWrapped("  ", fmt.Sprintf("Recorded as %s by %s at %s, for boot %s only", p.Kind, p.By, p.At.UTC().Format(timestampLayout), p.Boot))
	a.showEvidence("    ", p.Evidence, names)
}

func (a *app) showIncidentVMs(in client.Incident, zero time.Time) {
	if len(in.VMs) == 0 {
		return
	}
	a.printf("\nVMs\n")
	head := []string{"NAME", "STATE", "HOST", "ORDERED", "REPORTED", "RESULT"}
	if a.wide {
		head = append(head, "EPOCH", "UUID")
	}
	t := newTable(head...)
	for _, v := range in.VMs {
		cells := []string{
			v.Name, phaseLabel(v.Phase), string(cmp.Or(v.Target, v.Owner)), since(zero, v.OrderedAt), since(zero, v.ReportedAt), string(v.Status),
		}
		epoch := ""
		if v.Manager == "" {
			epoch = fmt.Sprint(v.Epoch)
		}
		if a.wide {
			cells = append(cells, epoch, string(v.VM))
		}
		if v.AwaitsProof {
			cells[1] = "awaits proof"
		}
		t.row(cells, labelled("held", a.holdText(v.Hold, v.HoldText)), v.Explanation, plain.Capital(v.GuestText))
	}
	a.printTable(t)
}

// since returns a time as an offset from zero.
func since(zero, t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return fmt.Sprintf("%+.3fs", t.Sub(zero).Seconds())
}

// precise formats how long something took.
func precise(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%.2fs", d.Seconds())
	}
	return d.Round(time.Second).String()
}
