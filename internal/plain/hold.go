package plain

import (
	"cmp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// HoldTitle returns the cause of a hold as a short clause.
func HoldTitle(reason string) string { return cmp.Or(holds.Of(reason).Title, reason) }

// VMHoldTitle is HoldTitle for the hold of a VM.
func VMHoldTitle(reason string) string { return cmp.Or(holds.Of(reason).VMTitle, HoldTitle(reason)) }

// Hold is HoldClause with a capital, and with the names of VMs. It returns "" for no hold.
func Hold(h haven.Hold, names Names) string { return names.ReplaceUUIDs(Capital(HoldClause(h))) }

// HoldClause describes a hold: its details, after its cause unless they name it.
func HoldClause(h haven.Hold) string {
	if h.Detail == "" || holds.Of(h.Reason).DetailLacksCause {
		return Detailed(HoldTitle(h.Reason), h.Detail)
	}
	return h.Detail
}

// HoldAdvice returns what an operator should do about a hold of a host, or of the named VM.
func HoldAdvice(reason string, host haven.HostID, vm string) holds.Advice {
	row := holds.Of(reason)
	if vm == "" {
		return row.Advice.For(host, "")
	}
	return cmp.Or(row.ForVM, row.Advice).For(host, ShellQuote(vm))
}

// StateAdvice returns how to get a VM running on a host. It is empty for one that runs.
func StateAdvice(vm haven.VMInfo, host haven.HostID) holds.Advice {
	if a := holds.ForState(vm); a.Text != "" {
		return a.For(host, ShellQuote(vm.Name))
	}
	return holds.Advice{}
}
