package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
)

func (a *app) incidents() *cobra.Command {
	cmd := &cobra.Command{
		Use: "incidents", Short: "List incidents, newest first", Args: cobra.NoArgs,
		Example: "  haven incidents\n  haven incidents -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printList(a, cmd, to, "/v1/incidents", "incident", nil, a.showIncidents, nil)
	}
	return cmd
}

func (a *app) showIncidents(all []client.Incident) {
	if len(all) == 0 {
		a.printf("No incidents are recorded.\n")
		return
	}
	t := newTable("INCIDENT", "HOST", "VERDICT", "STEP", "PROOF", "OPENED", "TOOK", "VMS")
	for _, in := range all {
		t.row([]string{
			string(in.ID), cmp.Or(string(in.Host), "all"), string(in.Verdict), string(in.Step), proofKind(in), shortDuration(a.Now().Sub(in.OpenedAt)) + " ago", incidentDuration(in), fmt.Sprint(len(in.VMs)),
		}, in.Summary.Title, labelled("held", a.holdText(in.Hold, in.HoldText)), in.Outcome, recordingNote(a, in))
	}
	a.printTable(t)
}

// proofKind returns how an incident's host was confirmed off, or "" if it was not.
func proofKind(in client.Incident) string {
	if in.Proof == nil {
		return ""
	}
	return string(in.Proof.Kind)
}

// recordingNote returns the location of an incident's recording with --wide, and otherwise "".
func recordingNote(a *app, in client.Incident) string {
	if in.Recording == nil || !a.wide {
		return ""
	}
	return fmt.Sprintf("recorded on %s: %s", in.Recording.Host, in.Recording.Path)
}

// incidentDuration formats the time from the first suspicion to the close of an incident, or returns "" if it is
// open.
func incidentDuration(in client.Incident) string {
	if in.Step != haven.StepClosed || in.ClosedAt.IsZero() {
		return ""
	}
	return precise(in.ClosedAt.Sub(summary.IncidentStart(in)))
}
