package recovery

import (
	"cmp"
	"iter"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// A dark host shows no activity and is not confirmed off, as after a power failure that also took
// its BMC. It blocks only the VMs that it may have (P1); see docs/dev/decisions/0032-dark-hosts.md.

// darkHost is what is known of the VMs of a dark host.
type darkHost struct {
	// listed has the VMs of its last report, reply and heartbeats. Only inventoryCache.dark fills it; other callers
	// ask knowledge.Host.HadVM first.
	listed map[haven.VMID]bool
	// unlisted is set if there is neither a report nor a heartbeat to look at.
	unlisted bool
}

// Reasons why every start waits for a host that is inactive.
const (
	waitStrict     = "restart.wait_for_dark_hosts is set"
	waitStores     = "no store shows that its heartbeats have stopped"
	waitGuard      = "the cluster has no store, and that host did not enforce restart.start_guard"
	waitIncomplete = "its last list of VMs is incomplete"
)

// examineDark returns what is known about a dark host's VMs, or nil if the host is not dark. If
// the host is inactive but fails another condition, why is the reason from examineLists.
func examineDark(cfg *Config, k *knowledge.Host) (d *darkHost, why string) {
	if !k.Inactive() {
		return nil, ""
	}
	return examineLists(cfg, k)
}

// examineLists checks the conditions for a dark host other than its inactivity. If one is not met,
// it returns nil and the reason.
func examineLists(cfg *Config, k *knowledge.Host) (d *darkHost, why string) {
	complete := k.LastListsComplete()
	switch {
	case cfg.DarkAfter <= 0 || k.Boot != k.Ledger.Boot:
		return nil, ""
	case cfg.WaitForDark:
		return nil, waitStrict
	case hidesStarts(cfg, k.Ledger):
		return nil, waitGuard
	case cfg.HasStores && !k.HeartbeatsStopped():
		return nil, waitStores
	case complete == haven.No:
		return nil, waitIncomplete
	}
	return &darkHost{unlisted: complete == haven.Unknown}, ""
}

// hidesStarts reports whether a VM could be started manually on a host without a new master
// finding out.
func hidesStarts(cfg *Config, h *ledger.Host) bool { return !cfg.HasStores && !h.EnforcesStartGuard() }

func (d *darkHost) add(vms iter.Seq[haven.VMID]) {
	for id := range vms {
		d.listed[id] = true
	}
}

// darkResult is examineDark's result for one host in one step.
type darkResult struct {
	host *darkHost
	why  string
	// agentless is set instead of host if the host is agentless; see examineAgentless.
	agentless *darkHost
}

// dark examines a host, once per step.
func (ic *inventoryCache) dark(s *ledger.State, id haven.HostID) darkResult {
	r, known := ic.darkHosts[id]
	if known {
		return r
	}
	k := ic.known(s.Hosts[id])
	r.host, r.why = examineDark(&ic.cfg, k)
	if r.host == nil {
		r.agentless = ic.examineAgentless(k)
	}
	if lists := cmp.Or(r.host, r.agentless); lists != nil {
		lists.listed = map[haven.VMID]bool{}
		lists.add(k.LastListed())
		if a := ic.replies[id]; a.inv.Boot == k.Boot && !k.ReportedAfter(a.queriedAt) {
			lists.add(knowledge.Named(a.inv))
		}
	}
	ic.darkHosts[id] = r
	return r
}

// whyMayHave returns why a VM must wait for this dark host, or "".
func (d *darkHost) whyMayHave(s *ledger.State, vm *ledger.VM, h *ledger.Host) string {
	switch {
	case d.listed[vm.ID]:
		return "its last report or heartbeat lists the VM"
	case d.unlisted && fromRestore(s, vm):
		return "the restored ledger may have lost an order to it"
	}
	return s.WhyMustConfirm(vm, h)
}

// darkPatience is how long a host may take to count as dark, in units of Config.DarkAfter.
const darkPatience = 3

// turningDark reports whether a host that has just become inactive may soon count as dark. A VM waits
// that long without a hold.
func (ic *inventoryCache) turningDark(s *ledger.State, id haven.HostID) bool {
	k := ic.known(s.Hosts[id])
	if ic.cfg.WaitForDark {
		return false // No host counts as dark.
	}
	undecided := k.Verdict == haven.VerdictSuspect || k.Verdict == haven.VerdictUnknown
	if k.Connected || !undecided || ic.dark(s, id).host != nil {
		return false
	}
	since := ic.now.Add(-darkPatience * ic.cfg.DarkAfter)
	return k.ReportedAfter(since) || ic.firstStep.After(since)
}

// needsStoreReader reports whether only a master that reads the stores can tell that a host is
// dark. A change of master restarts the timers, so fencing that is making progress goes first.
func (ic *inventoryCache) needsStoreReader(s *ledger.State, id haven.HostID) bool {
	if in := s.Incidents[s.Hosts[id].Incident]; in != nil {
		if _, fencing := in.PendingAttempt(); fencing && ic.in.Hosts[id].DevicesAnswer {
			return false
		}
	}
	return ic.dark(s, id).why == waitStores && !ic.known(s.Hosts[id]).ReportedAfter(ic.now.Add(-darkPatience*ic.cfg.DarkAfter))
}

// whyAwaited explains why a VM waits for the first of the hosts that show no activity (P9).
func (ic *inventoryCache) whyAwaited(s *ledger.State, vm *ledger.VM, unanswered []haven.HostID) string {
	for _, id := range unanswered {
		r := ic.dark(s, id)
		if r.host != nil {
			r.why = r.host.whyMayHave(s, vm, s.Hosts[id])
			if r.why == "" && vm.MigratesByHand() {
				r.why = "the VM was being migrated by hand, to an unknown host"
			}
		}
		if r.why != "" {
			return "; " + string(id) + " does not respond, but the start waits for it because " + r.why
		}
	}
	return ""
}

// awaitingDark returns the same answers, with the dark hosts counted as unanswered.
func (w presence) awaitingDark() presence {
	for _, d := range w.dark {
		w.unanswered, w.vmSpecific = append(slices.Clip(w.unanswered), d.Host), true
	}
	w.dark = nil
	return w
}

// settleDark decides whether the dark hosts can be left out. They cannot if the VM may have
// migrated to one of them: it left by hand and was not found, or only a paused copy was.
func (ic *inventoryCache) settleDark(vm *ledger.VM, said presence) presence {
	found := false
	if len(said.present) == 1 {
		info, _ := ic.lastAnswer(said.present[0]).Find(vm.ID)
		found = canWrite(info)
	}
	if found || (len(said.present) == 0 && !vm.MigratesByHand()) {
		return said
	}
	return said.awaitingDark()
}
