package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	findSuccessorsEvery = time.Second
	// findSuccessorsAfter gives the hosts time to report to a new master. Until then, a transient VM seems deleted.
	findSuccessorsAfter = 5 * time.Second
)

// findSuccessors moves the override of a VM that no host has to the only VM with its name.
func (sw *overrideSweeper) findSuccessors(s *ledger.State) {
	isDue := sw.now.Sub(sw.firstStep) >= findSuccessorsAfter && sw.now.Sub(sw.lastSearch) >= findSuccessorsEvery
	if s.Level < ledger.RulesLevel || !isDue {
		return
	}
	sw.lastSearch = sw.now
	left := sw.leftOverrides(s)
	if len(left) == 0 {
		return
	}
	successors := sw.onlyVMsCalled(s, left)
	for _, name := range slices.Sorted(maps.Keys(successors)) {
		from, to := left[name], successors[name]
		if to != "" && s.Overrides[to].CanSucceed(s.Overrides[from]) {
			sw.propose(ledger.MoveOverride{From: from, To: to, Name: name, At: sw.now})
		}
	}
}

// leftOverrides returns, by name, the VMs of which only an override is left. Of several, it has the one that was set last.
func (sw *overrideSweeper) leftOverrides(s *ledger.State) map[string]haven.VMID {
	var listed map[haven.VMID]bool
	left := map[string]haven.VMID{}
	for id, w := range s.Overrides {
		if w.Name == "" || s.RecordOf(id) != nil {
			continue
		}
		if listed == nil {
			listed = sw.listedWithoutRecord(s)
		}
		other, known := left[w.Name]
		isLatest := !known || cmp.Or(w.At.Compare(s.Overrides[other].At), cmp.Compare(id, other)) > 0
		if !listed[id] && isLatest {
			left[w.Name] = id
		}
	}
	return left
}

// onlyVMsCalled returns the VM that has each of some names, or "" for a name that several have.
func (sw *overrideSweeper) onlyVMsCalled(s *ledger.State, names map[string]haven.VMID) map[string]haven.VMID {
	found := map[string]haven.VMID{}
	note := func(id haven.VMID, name string) {
		switch other, taken := found[name]; {
		case names[name] == "":
		case taken && other != id:
			found[name] = ""
		default:
			found[name] = id
		}
	}
	for _, records := range []map[haven.VMID]*ledger.VM{s.VMs, s.Recorded} {
		for id, vm := range records {
			note(id, vm.Name)
		}
	}
	for _, host := range sw.hostIDs {
		vms := sw.currentInventory(host).VMs
		for i := range vms {
			if info := &vms[i]; info.Manager == "" && s.RecordOf(info.ID) == nil {
				note(info.ID, info.Name)
			}
		}
	}
	return found
}
