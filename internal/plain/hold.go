package plain

import (
	"cmp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/holds"
)

// HoldTitle returns the cause of a hold as a short clause.
func HoldTitle(reason string) string { return cmp.Or(holds.Of(reason).Title, reason) }

// Hold renders a hold: its cause and its details. It returns "" for no hold.
func Hold(h haven.Hold, names Names) string {
	return opening(renderer{names: names}.hold(h.Reason, h.Detail))
}

func (r renderer) hold(reason, detail string) string {
	h := holds.Of(reason)
	switch {
	case detail == "":
		return HoldTitle(reason)
	case h.Vague:
		return h.Title + ": " + r.render(detail)
	}
	return r.render(detail)
}

// HoldAdvice returns what an operator should do about a hold of a host, or of the named VM.
func HoldAdvice(reason string, host haven.HostID, vm string) holds.Advice {
	row := holds.Of(reason)
	if vm == "" {
		return row.Advice.For(host, "")
	}
	return cmp.Or(row.ForVM, row.Advice).For(host, ShellWord(vm))
}
