package events

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// message renders an event in plain English.
func message(e ledger.Event) string {
	if p := e.Proof; p != nil && p.Kind == haven.ProofOperator { // Its text is the operator's own.
		return string(e.Host) + " is confirmed off by " + p.By + " (reason: " + p.Detail + ")"
	}
	return plain.Event(e.Kind, e.Host, e.VM, e.Text, func(id haven.VMID) string {
		if id == e.VM {
			return e.VMName
		}
		return ""
	})
}
