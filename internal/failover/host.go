package failover

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// namedVMs is how many VMs a problem names.
const namedVMs = 3

// hostFindings lists what would keep a host's VMs down even with a proof that it is off.
func hostFindings(h Host) (all []finding) {
	if h.NoMajority != "" {
		all = append(all, blocking(client.CauseQuorum, h.ID, "its failure would end the quorum: "+h.NoMajority,
			"Bring the missing voters back. A cluster needs three hosts; the third may be a witness"))
	}
	if h.Libvirt != "" && h.LibvirtDormant {
		all = append(all, blocking(client.CauseLibvirtDown, h.ID, "libvirt is not running, so changes to its VMs are not seen", fixLibvirt))
	}
	byHold := map[string][]VM{}
	for _, vm := range h.Stranded {
		hold := vm.Hold
		if hold != haven.HoldCapacity && hold != haven.HoldLocked {
			hold = haven.HoldNoHost
		}
		byHold[hold] = append(byHold[hold], vm)
	}
	if vms := byHold[haven.HoldCapacity]; len(vms) > 0 {
		all = append(all, blocking(client.CauseNoCapacity, h.ID, "no other host has room for "+names(vms),
			"Free memory or add a host. For details: haven plan --fail {host}"))
	}
	if vms := byHold[haven.HoldNoHost]; len(vms) > 0 {
		all = append(all, blocking(client.CauseNoSuitableHost, h.ID, "no other host can start "+names(vms),
			"For the reasons: haven plan --fail {host}. To accept that a VM stays down: haven vm set VM priority=off"))
	}
	if vms := byHold[haven.HoldLocked]; len(vms) > 0 {
		all = append(all, blocking(client.CauseDisksStayLocked, h.ID, "its locks would keep "+names(vms)+" from starting elsewhere",
			"Mount the storage with NFS 4.1 or later, or set up a lock_release step that passes its test. For details: haven plan --fail {host}"))
	}
	for _, w := range h.Locks {
		if w.ReleaseProblem {
			all = append(all, finding{cause: client.CauseLockRelease, level: client.LevelWarning, host: h.ID, detail: w.Sentence, fix: strings.TrimSuffix(w.Advice, ".")})
		}
	}
	all = append(all, overdueFindings(h)...)
	if h.Unchecked > len(h.Health.Overdue) {
		// Each newly started VM is in this state for some seconds, which must not fail a check.
		all = append(all, finding{
			cause: client.CauseVMsUnchecked, level: client.LevelWarning, host: h.ID, fix: "If this lasts: haven capacity",
			detail: "not checked yet whether other hosts can start " + count(h.Unchecked, "VM"),
		})
	}
	return all
}

func names(vms []VM) string {
	var some []string
	for _, vm := range vms[:min(len(vms), namedVMs)] {
		some = append(some, vm.Name)
	}
	list := strings.Join(some, ", ")
	if more := len(vms) - namedVMs; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}
