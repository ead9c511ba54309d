package events

import (
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/audit"
)

// message renders an event in plain English.
func message(e ledger.Event) string {
	if p := e.Proof; p != nil && p.Kind == haven.ProofOperator { // Its text is the operator's own.
		return string(e.Host) + " is confirmed off by " + p.By + " (reason: " + p.Detail + ")"
	}
	if e.Act != nil {
		return actionMessage(e.Act, e.VMName)
	}
	return plain.Event(e.Kind, e.Host, e.VM, e.Text, func(id haven.VMID) string {
		if id == e.VM {
			return e.VMName
		}
		return ""
	})
}

// actionMessage renders what an operator did or tried, with the reason and the result.
func actionMessage(a *ledger.Act, vm string) string {
	names := func(id haven.VMID) string {
		if strings.Contains(a.What, string(id)) {
			return vm
		}
		return ""
	}
	text := audit.Sentence(audit.Entry{
		By: a.By, What: a.What, Action: string(a.Action), Host: string(a.Host), Outcome: string(a.Outcome), Force: a.Force,
		VMName: func(string) string { return vm },
	})
	if a.Reason != "" {
		text += " (reason: " + a.Reason + ")"
	}
	if a.Detail != "" {
		text += ": " + plain.Refusal(strings.TrimPrefix(a.Detail, "refused: "), names)
	}
	return text
}
