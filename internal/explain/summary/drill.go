package summary

import (
	"cmp"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// DescribeWalk fills in the human-readable fields of a drill's simulated recovery.
func DescribeWalk(d *client.Drill, w *client.DrillWalk) {
	byID := map[haven.VMID]string{}
	for _, vm := range w.VMs {
		byID[vm.VM] = vm.Name
	}
	names := func(id haven.VMID) string { return byID[id] }
	var first haven.Hold
	w.HeldText = nil
	for _, text := range w.Held {
		hold := splitHold(text)
		first, w.HeldText = cmp.Or(first, hold), append(w.HeldText, holdText(hold, names))
	}
	for i := range w.Steps {
		w.Steps[i].Text = w.Steps[i].What
	}
	vms := make([]client.WhatIfVM, len(w.VMs))
	for i := range w.VMs {
		vm := &w.VMs[i]
		hold := splitHold(vm.Hold)
		vms[i] = client.WhatIfVM{To: vm.To, Runs: vm.Runs, RecoveredBy: vm.RecoveredBy, Hold: cmp.Or(hold.Reason, first.Reason)}
		switch {
		case vm.To != "" || vm.RecoveredBy != "":
		case vm.Uncertain:
			vms[i].Uncertain, vms[i].Why = true, vm.Text
		case vm.Unprotected, hold.Reason == "excluded", hold.Reason == "left": // The last two are for a cloud manager's guest.
			vms[i].Unprotected, vm.Unprotected = true, true
			vm.Text = plain.Capital(hold.Detail)
		case vm.Hold != "":
			vm.Text = holdText(hold, names)
		case first.Reason != "":
			vm.Text = plain.Sentence(StayDownReason(first.Reason))
		}
	}
	tally := TallyVMs(vms, d.Locks)
	tally.OnlyProtected = true // A drill lists the VMs of the ledger.
	w.Outcome = tally.Outcome()
	w.Title, w.Summary = Title(w.Cause), IfClause(d.Host, w.Cause)+", "+tally.Clause()+"."
	if first.Reason != "" {
		w.Fix = Fix(first.Reason, d.Host, "")
	}
}

// splitHold reads a drill's "reason: detail".
func splitHold(text string) haven.Hold {
	if reason, detail, ok := strings.Cut(text, ": "); ok && !strings.Contains(reason, " ") {
		return haven.Hold{Reason: reason, Detail: detail}
	}
	return haven.Hold{Detail: text}
}

func holdText(h haven.Hold, names plain.Names) string {
	switch h.Reason {
	case "":
		return plain.Capital(h.Detail)
	case haven.HoldFenceBlocked: // This hold's detail says to confirm the host as off, but in a drill the host is running.
		return plain.Sentence(StayDownReason(h.Reason))
	}
	return plain.Hold(h, names)
}
