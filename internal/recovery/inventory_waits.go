package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// unknownPatience is how long a VM may wait for hosts that may still answer, before it gets a hold.
const unknownPatience = 30 * time.Second

// overdue returns the hosts that a VM's hold should name, because their answers have been missing for too long (P9).
func (ic *inventoryCache) overdue(id haven.VMID, answers presence) []haven.HostID {
	if answers.complete() {
		ic.stopWaiting(id)
		return nil
	}
	phase := ic.phases[id]
	if phase.unknownSince.IsZero() {
		phase.unknownSince = ic.now
		ic.phases[id] = phase
	}
	switch waited := ic.now.Sub(phase.unknownSince); {
	case waited < 2*ic.cfg.AbsenceAge: // A host that goes silent for a moment is not worth a hold.
		ic.wake(2*ic.cfg.AbsenceAge - waited)
		return nil
	case len(answers.unanswered) == 0 && waited >= unknownPatience:
		return answers.pending
	}
	return answers.unanswered
}

// stopWaiting records that a VM does not wait for the hosts' answers now.
func (ic *inventoryCache) stopWaiting(id haven.VMID) {
	if phase := ic.phases[id]; !phase.unknownSince.IsZero() {
		phase.unknownSince = time.Time{}
		ic.phases[id] = phase
	}
}

// whyUnknown explains why a host that is alive cannot confirm that it lacks a VM, and what ends
// that (P9).
func (ic *inventoryCache) whyUnknown(s *ledger.State, id haven.VMID, unanswered []haven.HostID) string {
	for _, host := range unanswered {
		if slices.Contains(ic.startedByHand(s.Hosts[host]), id) {
			return fmt.Sprintf("; it was started by hand on %s, whose agent does not run: start havend there, or confirm that the host is off", host)
		}
		if info, ok := ic.replies[host].inv.Find(id); ok && info.State == haven.VMUnknown && info.Reason != "" {
			return fmt.Sprintf("; %s: %s", host, info.Reason)
		}
		if inv := ic.currentInventory(host); !inv.Complete && inv.Why != "" {
			return fmt.Sprintf("; %s cannot list its VMs (%s): start or restart libvirtd there, or power the host off", host, inv.Why)
		}
	}
	if len(unanswered) == 1 && ic.in.Hosts[unanswered[0]].Connected {
		return fmt.Sprintf("; %s does not list its VMs in time: check libvirtd and the network there, or power the host off", unanswered[0])
	}
	return ""
}

// shutdownAdvice returns what an operator can do about the first of the hosts that has shut down
// and is not confirmed off.
func (ic *inventoryCache) shutdownAdvice(unanswered []haven.HostID) string {
	for _, id := range unanswered {
		if ic.in.Hosts[id].Verdict == haven.VerdictShutdown {
			return fmt.Sprintf("; %s shut down, but is not confirmed off; confirming that also restarts its own VMs elsewhere", id)
		}
	}
	return ""
}
