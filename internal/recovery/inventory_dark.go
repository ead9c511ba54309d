package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// A dark host shows no activity and is not confirmed off, as after a power failure that also took
// its BMC. It blocks only the VMs that it may have (P1); see docs/dev/decisions/0032-dark-hosts.md.

// StoredHeartbeats is what the stores hold of a host's heartbeats, however old.
type StoredHeartbeats struct {
	// Stopped is set if a store that works for the master shows that the host writes nothing.
	Stopped bool
	Records []StoredHeartbeat
}

// StoredHeartbeat is the last heartbeat of one writer on one store.
type StoredHeartbeat struct {
	Boot  haven.BootID
	Agent bool // false for the helper
	VMs   []haven.VMID
	// Complete is set if VMs lists all VMs. Truncated is set if they did not fit.
	Complete, Truncated bool
	// Read is when the master first read the record. Unless AgeKnown is set, it may be much older.
	Read     time.Time
	AgeKnown bool
}

// darkHost is what is known of the VMs of a dark host.
type darkHost struct {
	listed map[haven.VMID]bool // by its last report or its last heartbeats
	// unlisted is set if there is neither a report nor a heartbeat to look at.
	unlisted bool
}

// Reasons why every start waits for a host that is inactive.
const (
	waitStrict     = "restart.wait_for_dark_hosts is set"
	waitLevel      = "not all hosts are upgraded yet"
	waitStores     = "no store shows that its heartbeats have stopped"
	waitGuard      = "the cluster has no store, and that host did not enforce restart.start_guard"
	waitIncomplete = "its last list of VMs is incomplete"
)

// IsDark reports whether a host is dark, so that starts of other hosts' VMs do not wait for it.
func IsDark(s *ledger.State, cfg Config, h *ledger.Host, view HostView) bool {
	d, _ := examineDark(s, &cfg, h, &view)
	return d != nil
}

// examineDark returns what is known about a dark host's VMs, or nil if the host is not dark. If
// the host is inactive but fails another condition, why is the reason from examineLists.
func examineDark(s *ledger.State, cfg *Config, h *ledger.Host, view *HostView) (d *darkHost, why string) {
	if !isInactive(h.ID, view, cfg.DarkAfter) {
		return nil, ""
	}
	return examineLists(s, cfg, h, view)
}

// examineLists checks the conditions for a dark host other than its inactivity. It returns what the
// host's last lists show, or nil and the reason.
func examineLists(s *ledger.State, cfg *Config, h *ledger.Host, view *HostView) (d *darkHost, why string) {
	switch {
	case cfg.DarkAfter <= 0 || view.Boot != h.Boot:
		return nil, ""
	case cfg.WaitForDark:
		return nil, waitStrict
	case s.Level < ledger.DarkLevel:
		return nil, waitLevel
	case hidesStarts(cfg, h):
		return nil, waitGuard
	case cfg.HasStores && !view.LastHeartbeats.Stopped:
		return nil, waitStores
	}
	d = &darkHost{listed: map[haven.VMID]bool{}}
	d.addInventory(view.Inventory)
	for _, o := range view.Orders {
		if !o.Status.Final() {
			d.listed[o.VM] = true
		}
	}
	records := slices.DeleteFunc(slices.Clone(view.LastHeartbeats.Records), func(r StoredHeartbeat) bool { return slices.Contains(h.PastBoots, r.Boot) })
	var complete, truncated bool
	var lastRead time.Time
	for _, r := range records {
		last := !outdated(r, records, cfg.DarkAfter, false)
		// Only the agent lists the starts that it has begun, so the helper's list does not replace it.
		if last || (r.Agent && !outdated(r, records, cfg.DarkAfter, true)) {
			for _, id := range r.VMs {
				d.listed[id] = true
			}
		}
		if last {
			complete, truncated, lastRead = complete || r.Complete, truncated || r.Truncated, later(lastRead, r.Read)
		}
	}
	d.unlisted = len(records) == 0 && view.LastReportAt.IsZero()
	reportSuffices := view.Inventory.Complete && lastRead.Before(view.LastReportAt.Add(cfg.DarkAfter))
	if !d.unlisted && !reportSuffices && (!complete || truncated) {
		return nil, waitIncomplete
	}
	return d, ""
}

// hidesStarts reports whether a VM could be started manually on a host without a new master
// finding out.
func hidesStarts(cfg *Config, h *ledger.Host) bool { return !cfg.HasStores && !h.EnforcesStartGuard() }

func (d *darkHost) addInventory(inv haven.Inventory) {
	for _, info := range inv.VMs {
		if info.State.Present() || info.State == haven.VMUnknown {
			d.listed[info.ID] = true
		}
	}
	for _, id := range inv.Processes {
		d.listed[id] = true
	}
}

// outdated reports whether the host is known to have written another record more than margin after
// r. With byAgent, only the agent's records count.
func outdated(r StoredHeartbeat, all []StoredHeartbeat, margin time.Duration, byAgent bool) bool {
	return slices.ContainsFunc(all, func(o StoredHeartbeat) bool {
		return o.AgeKnown && (o.Agent || !byAgent) && o.Read.Sub(r.Read) > margin
	})
}

// isInactive reports whether a host has shown no activity for a while, and another host has just
// probed its agent and its TCP port in vain. It does not need the verdict "failed", which the start-up
// grace delays. A BMC that reports "on" is no activity. The master's probes count only in a pair.
func isInactive(host haven.HostID, view *HostView, within time.Duration) bool {
	if view.Connected || view.VerdictOutdated || len(view.RejectedReportVMs) > 0 {
		return false
	}
	failed := false
	switch view.Verdict {
	case haven.VerdictFailed, haven.VerdictDead:
		failed = true
	case haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictStopped, haven.VerdictShutdown:
	case haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictUnreachable:
		return false
	}
	var master haven.HostID       // the observer of gossip
	var agent, tcp []haven.HostID // who got no answer
	for _, e := range view.Evidence {
		yes, recent := e.Value == haven.Yes, e.Age <= within
		alive := false
		switch e.Kind {
		case haven.EvidenceGossip: // It is several seconds late, which a verdict allows for.
			master, alive = e.Observer, yes && !failed
		case haven.EvidenceAgentBeat, haven.EvidenceHelperBeat, haven.EvidenceDisk:
			alive = yes && (recent || !failed)
		case haven.EvidenceReport, haven.EvidenceProbeHelper:
			alive = yes && recent
		case haven.EvidenceProbeAgent, haven.EvidenceProbeTCP:
			alive = yes && recent
			if e.Value == haven.No && recent && e.Kind == haven.EvidenceProbeAgent {
				agent = append(agent, e.Observer)
			} else if e.Value == haven.No && recent {
				tcp = append(tcp, e.Observer)
			}
		case haven.EvidencePower, haven.EvidenceLeft, haven.EvidenceIsolated, haven.EvidenceObserver:
		}
		if alive {
			return false
		}
	}
	return slices.ContainsFunc(agent, func(o haven.HostID) bool {
		return (o != master || view.InTwoHostCluster) && o != host && slices.Contains(tcp, o)
	})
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
	view := ic.in.Hosts[id]
	r.host, r.why = examineDark(s, &ic.cfg, s.Hosts[id], &view)
	if r.host == nil {
		r.agentless = ic.examineAgentless(s, s.Hosts[id], &view)
	}
	lists := cmp.Or(r.host, r.agentless)
	if a := ic.replies[id]; lists != nil && a.inv.Boot == view.Boot && !a.queriedAt.Before(view.LastReportAt) {
		lists.addInventory(a.inv)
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
	view := ic.in.Hosts[id]
	if ic.cfg.WaitForDark || s.Level < ledger.DarkLevel || view.Connected || (view.Verdict != haven.VerdictSuspect && view.Verdict != haven.VerdictUnknown) {
		return false
	}
	return ic.dark(s, id).host == nil && ic.now.Sub(later(view.LastReportAt, ic.firstStep)) < darkPatience*ic.cfg.DarkAfter
}

// needsStoreReader reports whether only a master that reads the stores can tell that a host is
// dark. A change of master restarts the timers, so fencing that is making progress goes first.
func (ic *inventoryCache) needsStoreReader(s *ledger.State, id haven.HostID) bool {
	if in := s.Incidents[s.Hosts[id].Incident]; in != nil {
		if _, fencing := in.PendingAttempt(); fencing && ic.in.Hosts[id].DevicesAnswer {
			return false
		}
	}
	return ic.dark(s, id).why == waitStores && ic.now.Sub(ic.in.Hosts[id].LastReportAt) >= darkPatience*ic.cfg.DarkAfter
}

// whyAwaited explains why a VM waits for the first of the hosts that show no activity (P9).
func (ic *inventoryCache) whyAwaited(s *ledger.State, vm *ledger.VM, unanswered []haven.HostID) string {
	for _, id := range unanswered {
		r := ic.dark(s, id)
		if r.host != nil {
			if r.why = r.host.whyMayHave(s, vm, s.Hosts[id]); r.why == "" && vm.MigratesByHand() {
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
