package cli

import (
	"fmt"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/plain"
)

// faultLabel returns a few words for why a VM does not work, or "".
func faultLabel(v client.VM) string {
	switch {
	case v.Guest.Fails():
		return v.Guest.Label
	case v.StorageProblem != "": // A master of the former version sets only this field and the next.
		return summary.GuestLabel(gueststatus.StorageDown)
	case v.NetworkProblem != "":
		return summary.GuestLabel(gueststatus.NetworkDown)
	}
	return ""
}

// guestCell returns whether a guest works, or "" if that is unknown.
func guestCell(v client.VM) string {
	if v.Guest == nil || v.Guest.State == client.GuestUnknown {
		return ""
	}
	return v.Guest.State
}

// guestNote says why a guest does not work, unless the VM's storage, network or hold has a note about that.
func guestNote(v client.VM) string {
	g := v.Guest
	if !g.Fails() {
		return ""
	}
	if reason := gueststatus.Reason(g.Reason); !reason.SeenByHost() && reason != gueststatus.Crashes {
		return ""
	}
	next := "For the next step, run: haven explain " + plain.ShellQuote(v.Name)
	if g.Fix != "" {
		next = fmt.Sprintf("To repair it, run on %s: %s", v.Owner, g.Fix)
	}
	return fmt.Sprintf("not working: %s. %s. %s", g.Detail, g.Response, next)
}

// guestText returns what the view of one VM says about its guest, or "".
func (a *app) guestText(v client.VM) string {
	switch g := v.Guest; {
	case g == nil, g.State == client.GuestUnknown && !a.wide:
		return ""
	case g.Fails():
		return guestNote(v)
	default:
		return plain.Detailed(g.State, g.Detail)
	}
}
