package notify

import (
	"cmp"
	"strings"

	"github.com/haven-ha/haven/internal/plain"
)

// Complete fills in an event's empty title and advice from its kind. Advice may use the placeholders
// {host}, {vm} and {incident}. A title may use {host}, {cause} for the hold reason, and {subject} for
// the VM, or else the host, or else "Failover".
func (k Kind) Complete(e Event) Event {
	if e.Title == "" {
		e.Title = k.title(e)
	}
	if e.Do == "" {
		e.Do = k.Advise(e)
	}
	return e
}

func (k Kind) title(e Event) string {
	title := k.Title
	if e.Hold == "" {
		title = strings.NewReplacer(" (was: {cause})", "", ": {cause}", "").Replace(title)
	}
	return strings.NewReplacer(
		"{host}", cmp.Or(string(e.Host), "a host"), "{subject}", cmp.Or(e.VMName, string(e.VM), string(e.Host), "Failover"),
		"{cause}", plain.HoldTitle(e.Hold),
	).Replace(title)
}

// Advise returns the advice for an event. If a suggested command needs a name that the event lacks, a
// more general command replaces it.
func (k Kind) Advise(e Event) string {
	do, vm := k.Advice, cmp.Or(e.VMName, string(e.VM))
	if e.Hold != "" && do != "" {
		return plain.HoldAdvice(e.Hold, e.Host, vm).String()
	}
	if e.Incident == "" {
		do = strings.ReplaceAll(do, "haven explain {incident}", "haven incidents")
	}
	if e.Host == "" {
		do = strings.ReplaceAll(do, "haven hosts {host}", "haven hosts")
	}
	if vm == "" {
		do = strings.ReplaceAll(do, "haven vms {vm}", "haven vms")
	}
	return strings.NewReplacer(
		"{host}", cmp.Or(string(e.Host), "the host"), "{incident}", string(e.Incident), "{vm}", plain.ShellQuote(cmp.Or(vm, "VM")),
	).Replace(do)
}
