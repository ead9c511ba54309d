package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// awaitsTakeover reports whether a cloud manager (OpenStack or CloudStack) has yet to finish recovering its guests
// from the host of an incident; see package takeover. Incident.TakeoverOutcome is empty until it holds that outcome.
func (sc *stepContext) awaitsTakeover(s *ledger.State, in *ledger.Incident) bool {
	if in.TakeoverOutcome != "" {
		return false
	}
	managed := sc.in.Hosts[in.Host].Managed || slices.Contains(sc.in.Unevaluated, in.Host)
	return managed || s.TakingOver(in)
}

// withGuests returns the closing text of an incident. It combines outcome, which is about the VMs that Haven
// protects, with the text about the cloud manager's guests.
func withGuests(in *ledger.Incident, outcome string) string {
	switch {
	case in.TakeoverOutcome == "":
		return outcome
	case len(in.VMs) == 0:
		return in.TakeoverOutcome
	}
	return outcome + "; " + in.TakeoverOutcome
}

// hasGuests reports whether a cloud manager is to recover guests from a host. They need a proof that
// the host is dead: a storage cut is not known to cover their disks.
func (sc *stepContext) hasGuests(h *ledger.Host) bool {
	view := sc.in.Hosts[h.ID]
	activeGuest := func(info haven.VMInfo) bool { return info.Manager != "" && info.State.Present() }
	return view.Managed && (len(h.Guests) > 0 || slices.ContainsFunc(view.LastInventory().VMs, activeGuest))
}
