package failover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
)

// Health is what is wrong with a host's storage and helper.
type Health struct {
	// OwnStorage maps each storage fault of the host to the affected VMs that run on the host.
	OwnStorage map[haven.NeedCheck][]VM
	// OtherStorage maps each such fault to the VMs of other hosts that could therefore not restart here.
	OtherStorage map[haven.NeedCheck][]VM
	// MissingDisks are the VMs whose disks it lacks, although other hosts have them.
	MissingDisks []VM
	// Searches are the directories in which its search for newer overlays is not known to finish.
	Searches map[storagewatch.Folder]bool
	// Overdue are the host's VMs for which, after a minute, no other host has answered whether it can start them.
	Overdue []VM
	// ProtectProblems are the host's VMs that should be protected, and whose definition the ledger cannot get.
	ProtectProblems []recovery.ProtectProblem
	// Stores are the heartbeat stores as it reports them.
	Stores     []peer.StoreView
	HelperDown bool
	// Unguarded is why the start guard, which checks manual VM starts, does not work although it should be enforced.
	Unguarded string
	// BadFile is why its agent would not start with its configuration file.
	BadFile string
}

const fixGuard = "If the hook is missing on {host}, reinstall the package haven. Otherwise reload libvirtd or virtqemud there. " +
	"For other causes, see \"Check the hook\" in docs/reference/start-guard.md"

// healthFindings lists faults of the hosts that do not change the predicted outcome of a host's failure. Most are
// warnings. A VM whose storage does not work fails the readiness check, although a failover might even cure that. So
// does a start guard that does not work, because a VM could then run twice.
func healthFindings(f Facts) (all []finding) {
	for _, h := range f.Hosts {
		warn := func(cause client.Cause, detail, fix string) {
			all = append(all, blocking(cause, h.ID, detail, fix).withLevel(client.LevelWarning))
		}
		if why := h.Health.BadFile; why != "" {
			warn(client.CauseConfigBroken, "the agent would not start again with its haven.yaml: "+why,
				"Correct that before the next boot. For details, on {host}: havend --check")
		}
		if h.Witness || !h.InService || h.Down {
			continue
		}
		for _, c := range sortedFaults(h.Health.OwnStorage) {
			all = append(all, blocking(client.CauseVMStorage, h.ID, c.Problem+", which affects "+sortedNames(h.Health.OwnStorage[c]), "On {host}, "+c.Fix))
		}
		for _, c := range sortedFaults(h.Health.OtherStorage) {
			warn(client.CauseStorageUnusable, c.Problem+", so "+sortedNames(h.Health.OtherStorage[c])+" could not restart there", "On {host}, "+c.Fix)
		}
		if vms := h.Health.MissingDisks; len(vms) > 0 {
			warn(client.CauseStorageUnusable, "cannot find the disks of "+sortedNames(vms)+", which could not restart there",
				"Mount or connect their storage on {host}, or leave it out of their allowed_hosts. For the paths: haven vms")
		}
		all = append(all, searchFindings(h.ID, h.Health.Searches)...)
		for _, s := range h.Health.Stores {
			// A host on which no store works at all is reported elsewhere, with the cause no-store.
			if works, why := StoreWorks([]peer.StoreView{s}); works == haven.No && h.StoreWorks != haven.No {
				warn(client.CauseStoreUnusable, "cannot write heartbeats to a store: "+why, "On {host}: haven store check "+plain.ShellQuote(s.Store))
			}
		}
		for _, name := range h.DifferentStores {
			warn(client.CauseStoreUnusable, "store "+name+" has another ID than on other hosts, so they do not see its heartbeats there",
				"Mount the same storage on all hosts. For the ID, on {host}: haven store check "+plain.ShellQuote(name))
		}
		all = append(all, definitionFindings(&h)...)
		if why := h.Health.Unguarded; why != "" {
			all = append(all, blocking(client.CauseStartGuard, h.ID, "starts by hand are not checked: "+why, fixGuard).asRisk())
		}
		for _, name := range h.LostAutostarts {
			warn(client.CauseAutostartLost, name+" is not protected and no longer starts with its host, which went down before Haven had restored its autostart",
				"If 'haven vms' shows it on no other host, run on {host}: virsh autostart "+plain.ShellQuote(name))
		}
		if r := h.SmallReserve; r != nil {
			detail := fmt.Sprintf("programs other than VMs use %.1f GiB of memory, but %.1f GiB are reserved for them, "+
				"so the host can run out of memory if it gets more VMs", float64(r.UsedMiB)/1024, float64(r.ReserveMiB)/1024)
			warn(client.CauseSmallReserve, detail, "Limit those programs on {host}, or raise restart.memory_reserve_mib, which applies to all hosts")
		}
		for _, w := range h.FailingWaits {
			warn(client.CauseStartCondition, "after a failure, "+w.Name+" "+w.Consequence(), fixFailingWait(w))
		}
		if h.Health.HelperDown {
			warn(client.CauseHelperDown, "haven-helper does not answer, so a crashed agent is harder to tell from a dead host",
				"On {host}: systemctl restart haven-helper")
		}
	}
	return all
}

// definitionFindings returns a finding for each group of a host's VMs whose definitions have the same problem.
func definitionFindings(h *Host) (all []finding) {
	type problem struct{ consequence, fix string }
	affected := map[problem][]VM{}
	for _, p := range h.Health.ProtectProblems {
		key := problem{" would not be restarted: " + p.Why, "Check libvirt and the log of havend on {host}"}
		if p.Outdated {
			key.consequence = " would restart from an earlier definition: " + p.Why
		}
		if p.TooLarge {
			key.fix = "On {host}, make the definition smaller with 'virsh edit'. Look for large <metadata> or a large <description>"
		}
		affected[key] = append(affected[key], VM{Name: p.Name})
	}
	for key, vms := range affected {
		all = append(all, blocking(client.CauseDefinitionNotRecorded, h.ID, sortedNames(vms)+key.consequence, key.fix).asRisk())
	}
	slices.SortFunc(all, func(a, b finding) int { return natural.Compare(a.detail, b.detail) })
	return all
}

func fixFailingWait(w recovery.FailingWait) string {
	const orDelay = ", or change the condition in start_after to a delay"
	switch {
	case len(w.OnlyOn) > 0:
		return "Give each host an address in that network" + orDelay
	case w.Ready == haven.ReadyAgent:
		return "Run QEMU's guest agent in " + w.OnName + orDelay
	}
	return "Run QEMU's guest agent in " + w.OnName + " and let the hosts reach the port" + orDelay
}

// overdueFindings returns a blocking finding if the host has Overdue VMs, which can no longer count as safe.
func overdueFindings(h Host) []finding {
	if len(h.Health.Overdue) == 0 {
		return nil
	}
	return []finding{blocking(client.CauseVMsUnchecked, h.ID, "for over a minute, no other host has confirmed that it can start "+sortedNames(h.Health.Overdue),
		"Check libvirt and the storage on all hosts. For the checks without an answer: haven capacity")}
}

func sortedFaults(faults map[haven.NeedCheck][]VM) []haven.NeedCheck {
	return slices.SortedFunc(maps.Keys(faults), func(a, b haven.NeedCheck) int {
		return cmp.Or(strings.Compare(a.Problem, b.Problem), strings.Compare(a.Fix, b.Fix))
	})
}

func sortedNames(vms []VM) string {
	names := make([]string, len(vms))
	for i, vm := range vms {
		names[i] = vm.Name
	}
	slices.SortFunc(names, natural.Compare)
	return recovery.SomeNames(names)
}
