package notify

import (
	"cmp"
	"strings"

	"github.com/haven-ha/haven/internal/plain"
)

// Complete gives an event the title and the advice of its kind, unless it has its own.
//
// In both, {host}, {vm} and {incident} are the event's. In a title, {subject} is its VM, its host or
// else the failover as a whole, {cause} is its hold, {sentence} is the first sentence of its text,
// and {headline} is that without the details after a colon.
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
	if e.Hold == "" && strings.Contains(title, "{cause}") || e.VM != "" && e.VMName == "" && strings.Contains(title, "{subject}") {
		title = headline
	}
	sentence, _, _ := strings.Cut(e.Text, ". ")
	sentence = cmp.Or(strings.TrimSuffix(sentence, "."), e.Kind)
	short := sentence
	if space := strings.IndexByte(sentence, ' '); space >= 0 { // A name alone is no headline.
		if colon := strings.Index(sentence[space:], ": "); colon >= 0 {
			short = sentence[:space+colon]
		}
	}
	return strings.NewReplacer(
		"{host}", cmp.Or(string(e.Host), "a host"), "{subject}", cmp.Or(e.VMName, string(e.Host), "Failover"),
		"{cause}", plain.HoldTitle(e.Hold), "{sentence}", sentence, headline, short,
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
