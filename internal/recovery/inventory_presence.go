package recovery

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// hostSurvey summarises the inventories of all hosts for one step. Without it, each of a thousand
// waiting VMs would be looked up on two hundred hosts.
type hostSurvey struct {
	done  bool
	hosts []haven.HostID // that must answer
	hold  haven.Hold     // on the whole cluster, after a restore
	// absent has each host's confirmation that it has no VMs other than those in present. It is nil while an
	// answer is missing. since is when the oldest of these answers was requested.
	absent  []ledger.Absence
	since   time.Time
	present map[haven.VMID]bool
	dark    []ledger.DarkHost // are not in absent; their VMs are in present
	// incomplete caches a result in which answers are missing, for a VM that was freed at freedAt.
	// The same answers are missing for VMs that were freed later.
	incomplete *presence
	freedAt    time.Time
	stale      map[haven.VMID]bool // see staleAnywhere
}

// surveyHosts summarises the inventories of all hosts, once per step.
func (ic *inventoryCache) surveyHosts(s *ledger.State) *hostSurvey {
	r := &ic.survey
	if r.done {
		return r
	}
	*r = hostSurvey{done: true, hosts: s.HostsThatMayHaveVMs(), hold: restoreHold(s), since: ic.now, present: map[haven.VMID]bool{}}
	for _, host := range ic.hostIDs {
		vms, known := ic.unregisteredVMs(s, host)
		if !known {
			return r
		}
		for _, id := range vms {
			r.present[id] = true
		}
	}
	all := make([]ledger.Absence, 0, len(r.hosts))
	for _, host := range r.hosts {
		a, boot := ic.replies[host], s.Hosts[host].Boot
		if k := ic.known(s.Hosts[host]); !k.Connected && !k.ShutDownCleanly() {
			if d := ic.dark(s, host).host; d != nil {
				maps.Copy(r.present, d.listed)
				r.dark = append(r.dark, ledger.DarkHost{Host: host, Boot: boot})
				continue
			}
		}
		recent := a.inv.Boot == boot && ic.now.Sub(a.queriedAt) <= ic.cfg.AbsenceAge
		if !ic.in.Hosts[host].Connected || !recent || !a.inv.Complete {
			return r
		}
		for _, info := range a.inv.VMs {
			if info.State.Present() {
				r.present[info.ID] = true
			}
		}
		for _, id := range a.inv.Processes {
			r.present[id] = true
		}
		if a.queriedAt.Before(r.since) {
			r.since = a.queriedAt
		}
		all = append(all, ledger.Absence{Host: host, Boot: boot, Via: "inventory"})
	}
	r.absent = all
	return r
}

// presenceOfFreed is presenceOf for a freed VM. It skips the query of each host when the survey
// already gives the answer.
func (ic *inventoryCache) presenceOfFreed(s *ledger.State, vm *ledger.VM) presence {
	r, since := ic.surveyHosts(s), ic.phases[vm.ID].since
	if ic.staleAnywhere(s, vm.ID) || s.ClaimOn(vm.ID).Host != "" {
		return ic.presenceOf(s, vm)
	}
	darkMayHave := vm.InAnyMigration() || fromRestore(s, vm) || ic.darkHosts[vm.Owner].host != nil
	awaitsDark := len(r.dark) > 0 && darkMayHave
	allAnswered := r.absent != nil && r.since.After(since)
	if allAnswered && !r.present[vm.ID] && !awaitsDark {
		return presence{absent: r.absent, dark: r.dark}
	}
	if r.incomplete != nil && !since.Before(r.freedAt) && !vm.InAnyMigration() {
		return *r.incomplete
	}
	said := ic.presenceOf(s, vm)
	sameForOtherVMs := !said.vmSpecific && !vm.InAnyMigration() && len(said.present) == 0
	if !said.complete() && sameForOtherVMs {
		r.incomplete, r.freedAt = &said, since
	}
	return said
}

// presence is what the hosts that may have a VM report about it.
type presence struct {
	absent  []ledger.Absence
	present []haven.HostID
	// dark hosts show no activity, and nothing suggests that they have the VM.
	dark []ledger.DarkHost
	// pending are the hosts that may still answer.
	pending []haven.HostID
	// unanswered are the hosts that do not answer, or do not know whether they have the VM.
	unanswered []haven.HostID
	// skippableAgentless are the pending and unanswered hosts that are agentless; see skipAgentlessHosts.
	skippableAgentless []haven.HostID
	// vmSpecific is set if an answer is missing for this VM that may not be missing for others.
	vmSpecific bool
}

// complete reports whether every host has answered, except the dark ones.
func (w presence) complete() bool { return len(w.pending)+len(w.unanswered) == 0 }

// absentEverywhere reports whether every host, even a dark one, has confirmed that it does not have the VM.
func (w presence) absentEverywhere() bool { return w.complete() && len(w.present)+len(w.dark) == 0 }

// presenceOf asks every host that may have a VM whether it does. Only answers requested after the VM
// entered its current phase count. On a host that does not answer, the VM is ruled out only by other evidence,
// such as a newer heartbeat whose complete list omits it, or because the host is dark (P1); see answerOf.
func (ic *inventoryCache) presenceOf(s *ledger.State, vm *ledger.VM) presence {
	var said presence
	since := later(ic.phases[vm.ID].since, ic.atOwner[vm.ID])
	for _, host := range ic.hostIDs {
		if vms, known := ic.unregisteredVMs(s, host); !known || slices.Contains(vms, vm.ID) {
			said.unanswered, said.vmSpecific = append(said.unanswered, host), true
		}
	}
	for _, host := range ic.surveyHosts(s).hosts {
		boot, answer := s.Hosts[host].Boot, ic.answerOf(s, vm, host, since)
		said.vmSpecific = said.vmSpecific || answer.vmSpecific
		if answer.skippableAgentless {
			said.skippableAgentless = append(said.skippableAgentless, host)
		}
		switch ic.classifyAnswer(s, host, answer, since) {
		case answerAbsent:
			said.absent = append(said.absent, ledger.Absence{Host: host, Boot: boot, Via: answer.via})
		case answerPresent:
			said.present = append(said.present, host)
		case answerDark:
			said.dark = append(said.dark, ledger.DarkHost{Host: host, Boot: boot})
		case answerTurningDark:
			said.pending = append(said.pending, host)
			ic.wake(queryEvery)
		case answerPending:
			said.pending = append(said.pending, host)
		case answerNeedsOtherMaster:
			said.unanswered = append(said.unanswered, host)
			ic.handOver(s)
		case answerMissing:
			said.unanswered = append(said.unanswered, host)
		}
	}
	return ic.settleDark(vm, said)
}

// hostAnswer is what is known about one VM on one host. See presence for dark, passable and vmSpecific.
type hostAnswer struct {
	has                                  haven.Tri
	via                                  string // the source of has
	answered                             bool   // the host replied to a query
	dark, skippableAgentless, vmSpecific bool
}

// answerOf returns a host's answer about a VM. It queries a connected host that has not answered
// after since.
func (ic *inventoryCache) answerOf(s *ledger.State, vm *ledger.VM, host haven.HostID, since time.Time) hostAnswer {
	var answer hostAnswer
	switch h := s.Hosts[host]; {
	case ic.fencedOn(h, vm.ID):
		answer = hostAnswer{has: haven.No, via: "fenced"}
	case ic.in.Hosts[host].Connected:
		var inv haven.Inventory
		inv, answer.answered = ic.query(host, since)
		if answer.answered && inv.Boot == h.Boot {
			answer.via, answer.has = inventoryHas(inv, vm)
			answer.vmSpecific = answer.has == haven.Unknown && (inv.Complete || inv.Dormant)
		}
	default:
		answer = ic.answerWithoutAgent(s, vm, h, since)
	}
	if answer.has == haven.No && s.ClaimOn(vm.ID).Host == host {
		answer.has, answer.answered = haven.Unknown, false // The list may be older than the claim.
	}
	return answer
}

// answerWithoutAgent derives the answer of a host that sends no reports.
func (ic *inventoryCache) answerWithoutAgent(s *ledger.State, vm *ledger.VM, h *ledger.Host, since time.Time) hostAnswer {
	k, boot := ic.known(h), ic.listingBoot(s, vm, h)
	had, rebooted := k.HadVM(boot, vm.ID, since), ic.in.Hosts[h.ID].Rebooted
	switch {
	case had.Is != haven.No:
	case vm.InAnyMigration() && !freedByShutdownOf(vm, h): // It may have arrived since.
	case had.Why == knowledge.ByFinalHeartbeat:
		return hostAnswer{has: haven.No, via: "farewell"}
	case fromRestore(s, vm) && k.AgentListed(boot, vm.ID): // The restore may have lost the order for that start.
		return hostAnswer{vmSpecific: true}
	default:
		return hostAnswer{has: haven.No, via: "beat"}
	}
	if had.Suggested() || rebooted {
		return hostAnswer{vmSpecific: true}
	}
	switch lists := ic.dark(s, h.ID); {
	case lists.host != nil:
		ruledOut := lists.host.whyMayHave(s, vm, h) == ""
		return hostAnswer{dark: ruledOut, vmSpecific: !ruledOut}
	case lists.agentless != nil:
		return hostAnswer{skippableAgentless: lists.agentless.whyMayHave(s, vm, h) == "", vmSpecific: true}
	}
	return hostAnswer{}
}

// answerCase is what a host's answer means for a start of the VM.
type answerCase int

const (
	answerMissing answerCase = iota
	answerAbsent
	answerPresent
	answerDark
	answerTurningDark
	answerPending
	answerNeedsOtherMaster // which may be able to read the host's heartbeats
)

func (ic *inventoryCache) classifyAnswer(s *ledger.State, host haven.HostID, answer hostAnswer, since time.Time) answerCase {
	view := ic.in.Hosts[host]
	switch {
	case answer.dark:
		return answerDark
	case answer.has == haven.No:
		return answerAbsent
	case answer.has == haven.Yes:
		return answerPresent
	case !view.Connected && ic.needsStoreReader(s, host) && ic.isWitness(s):
		return answerNeedsOtherMaster
	case ic.turningDark(s, host):
		return answerTurningDark
	case !answer.answered && ic.mayAnswerSoon(host, since):
		return answerPending
	case !view.Connected && reportsByHeartbeat(view.Verdict):
		return answerNeedsOtherMaster
	}
	return answerMissing
}

// mayAnswerSoon reports whether a host has only just been asked, has only just become healthy, or has just listed
// its VMs. A reply without a list does not count, because a libvirt that hangs causes one every few seconds.
func (ic *inventoryCache) mayAnswerSoon(host haven.HostID, since time.Time) bool {
	lately, last := ic.now.Add(-2*ic.cfg.AbsenceAge), ic.replies[host]
	listed := last.inv.Complete || last.inv.Dormant
	return since.After(lately) || ic.healthySince[host].After(lately) || (listed && last.queriedAt.After(lately))
}

// inventoryHas reports whether a host has a VM. Only libvirt can confirm that a VM is gone from its owner, or from
// where a migration left it (P1).
func inventoryHas(inv haven.Inventory, vm *ledger.VM) (via string, has haven.Tri) {
	switch answer := knowledge.InInventory(inv, vm.ID); {
	case answer.Why != knowledge.ByFiles:
		return "inventory", answer.Is
	case inv.Host == vm.Owner || vm.InAnyMigration():
		return "inventory", haven.Unknown
	}
	return "files", haven.No
}

// reportsByHeartbeat reports whether a host that sends no reports is alive or shut down, so that
// its heartbeats list its VMs for any master that can read them. If the host may be dead, a change
// of master would only restart the timers.
func reportsByHeartbeat(v haven.Verdict) bool {
	switch v {
	case haven.VerdictHealthy, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictShutdown:
		return true
	case haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictFailed, haven.VerdictDead, haven.VerdictUnreachable,
		haven.VerdictStorageLost, haven.VerdictStopped:
	}
	return false
}

// fromRestore reports whether the ledger's record of where a VM runs predates a restore.
func fromRestore(s *ledger.State, vm *ledger.VM) bool {
	return s.Generation > 1 && vm.Epoch == ledger.FirstEpoch(s.Generation)
}

// listSomeHosts names the first few of some hosts: after a power cut each VM may wait for hundreds.
func listSomeHosts(hosts []haven.HostID) string { return plain.ListAtMost(hosts, 8) }
