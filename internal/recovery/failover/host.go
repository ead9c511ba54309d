package failover

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

// fixStorageFirst replaces the advice to keep a VM on its host, which would end its failover beyond the repair.
const fixStorageFirst = "Repair the storage first. For what each host lacks: haven plan --fail {host}"

// hostFindings lists what would keep a host's VMs down even if the host were confirmed off, and related warnings.
func hostFindings(h Host) (all []finding) {
	if h.Dark {
		all = append(all, finding{
			cause: client.CauseHostSilent, level: client.LevelWarning, host: h.ID, advisesConfirm: true,
			detail: "not responding, and not confirmed off; only its own VMs wait for it",
			fix:    "Power {host} on. If it is off: haven fence confirm {host}",
		})
	}
	if h.LibvirtDormant {
		all = append(all, blocking(client.CauseLibvirtDown, h.ID, "libvirt is not running, so changes to its VMs are not seen", fixLibvirt).asRisk())
	}
	if len(h.Served.Paths) > 0 { // The VMs of the other hosts would stall, and the predictor may miss one of its own.
		all = append(all, serverFinding(h.ID, recovery.Serves(h.Served)).asOpenOutcome())
	}
	byHold := map[string][]string{}
	for _, vm := range h.Stranded {
		byHold[vm.Hold] = append(byHold[vm.Hold], vm.Name)
	}
	for _, reason := range slices.Sorted(maps.Keys(byHold)) {
		x := holdFinding(h.ID, haven.Hold{Reason: reason, Detail: recovery.SomeNames(byHold[reason])})
		if reason == haven.HoldNoHost && slices.ContainsFunc(h.Stranded, func(vm VM) bool { return vm.Hold == reason && vm.StorageFails }) {
			x.fix = fixStorageFirst
		}
		x.fix = strings.ReplaceAll(x.fix, "{vm}", plain.ShellQuote(byHold[reason][0]))
		if len(h.Hang.UncertainTarget) > 0 && reason != haven.HoldLocked {
			all, x = append(all, describe(h.Hang.UncertainTarget.First())), x.asRisk()
		}
		if !slices.ContainsFunc(h.Stranded, func(vm VM) bool { return vm.Hold == reason && !vm.LocksMayBeReleased }) {
			open := blocking(client.CauseLockRelease, h.ID, releaseUncertain, "Repair the step (docs/recipes/nfs.md)")
			all, x = append(all, open.withLevel(client.LevelPending)), x.asRisk()
		}
		all = append(all, x)
	}
	if h.Overcommitted {
		all = append(all, finding{
			cause: client.CauseOvercommitted, level: client.LevelWarning, host: h.ID,
			detail: "the VMs there have more memory than restart.memory_percent allows, so no other host's VM can restart there",
			fix:    "If you overcommit memory on purpose, with balloons or KSM, raise restart.memory_percent",
		})
	}
	if h.ActiveVMs > storagebeat.MaxVMsWithSums && len(h.Stores) > 0 {
		detail := "its heartbeats have no room for the checksums of " + plain.Count(h.ActiveVMs, "VM") +
			", so Haven can miss changes of disks and firmware state while its agent does not report"
		fix := fmt.Sprintf("Migrate VMs away until {host} runs at most %d", storagebeat.MaxVMsWithSums)
		all = append(all, blocking(client.CauseHeartbeatFull, h.ID, detail, fix).asRisk())
	}
	for _, w := range h.Locks {
		if w.ReleaseProblem {
			all = append(all, finding{cause: client.CauseLockRelease, level: client.LevelWarning, host: h.ID, detail: w.Sentence, fix: strings.TrimSuffix(w.Advice, ".")})
		}
	}
	for _, x := range overdueFindings(h) {
		if len(h.Hang.UncertainTarget) > 0 { // A host with an unreliable connection may still be able to start these VMs.
			all, x = append(all, describe(h.Hang.UncertainTarget.First())), x.asRisk()
		}
		all = append(all, x)
	}
	if h.Unchecked > len(h.Health.Overdue) {
		// Each newly started VM is in this state for some seconds, which must not fail a check.
		all = append(all, finding{
			cause: client.CauseVMsUnchecked, level: client.LevelWarning, host: h.ID, fix: "If this lasts: haven capacity",
			detail: "not checked yet whether other hosts can start " + plain.Count(h.Unchecked, "VM"),
		})
	}
	return all
}
