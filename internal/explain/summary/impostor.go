package summary

import (
	"fmt"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// ofImpostor summarises a host whose name another machine uses. It leaves out the host's verdict, which
// mixes the evidence of both machines.
func (f Facts) ofImpostor(s client.Summary, h client.Host) client.Summary {
	s.Subject = client.TopicImpostor.Of(string(h.Host))
	s.Title = fmt.Sprintf("Another machine uses the name %s", h.Host)
	s.Happened = fmt.Sprintf("Haven refused that machine: %s.", h.Impostor)
	s.Affected = "The registered machine has no protected VMs."
	if names, _ := f.vmsOn(h.Host); len(names) > 0 {
		s.Affected = vmClause(names, len(names), "stays", "stay") + " assigned to the registered machine."
	}
	const stop = "Stop havend and haven-helper on the refused machine."
	if h.Connected {
		return advise(client.SeverityWarning, stop).applyTo(s)
	}
	s.Happened += " The registered machine does not report."
	a := advise(client.SeverityCritical, stop+" If it replaces %s, check instead that the old machine is off: confirming a running host corrupts its VMs' disks. Then run:", h.Host)
	a.command = holds.ConfirmOff().For(h.Host, "").Command // Without a step, the dashboard offers no button.
	return a.applyTo(s)
}
