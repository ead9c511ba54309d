package recovery

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// The kernel gives a host's huge pages only to VMs that ask for them. Any other VM would start all the same, and
// later make the host run out of memory. A VM that finds too few huge pages merely fails to start.

// mayUseHugePages reports whether a VM uses huge pages, or that is unknown because its needs are not listed.
func mayUseHugePages(vm *ledger.VM) bool {
	return len(vm.Facts.Needs.Host) == 0 || hugePagesMiB(vm) > 0
}

// hugePagesMiB returns a VM's memory if it is known to use huge pages, and otherwise 0.
func hugePagesMiB(vm *ledger.VM) uint64 {
	if slices.ContainsFunc(vm.Facts.Needs.Host, func(n haven.Need) bool { return n.Kind == haven.NeedHugePages }) {
		return vm.MemoryMiB
	}
	return 0
}

// memoryOf describes only a VM's memory to the planner.
func memoryOf(vm *ledger.VM, overheadMiB uint64) *vmrestart.PlanVM {
	return &vmrestart.PlanVM{MemoryMiB: vm.MemoryMiB, OverheadMiB: overheadMiB, HugePages: mayUseHugePages(vm)}
}

// freeHugePagesMiB returns the part of a host's unallocatedMiB that comes from its huge pages.
func freeHugePagesMiB(load haven.HostLoad, percent uint64) int64 {
	used := int64(load.HugePagesMiB) - int64(load.HugePagesFreeMiB)
	return int64(load.HugePagesMiB*cmp.Or(percent, 100)/100) - used
}
