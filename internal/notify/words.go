package notify

import (
	"cmp"
	"strings"

	"github.com/haven-ha/haven/internal/plain"
)

// Complete gives an event the title and the advice of its kind, unless it has its own.
//
// In both, {host}, {vm} and {incident} are the event's. In a title, {subject} is its VM, its host or
// else the failover as a whole, and {cause} is its hold.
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

// Advise returns what to do about an event. A command that needs a name that the event does not have
// gives way to a more general one.
func (k Kind) Advise(e Event) string {
	do, vm := k.Do, cmp.Or(e.VMName, string(e.VM))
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
		"{host}", cmp.Or(string(e.Host), "the host"), "{incident}", string(e.Incident), "{vm}", plain.ShellWord(cmp.Or(vm, "VM")),
	).Replace(do)
}
