package recovery

import (
	"path"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// StorageFault is why a host cannot use the storage of a disk. It affects only where a VM goes:
// it never leads to fencing or to a stop.
type StorageFault struct {
	haven.NeedCheck
	// ReadOnly limits the fault to VMs that write to the disk.
	ReadOnly bool
}

// StorageFaults are a host's faults by the path of a disk.
type StorageFaults map[string]StorageFault

// Of returns a fault that affects one of a VM's disks. It prefers a definite fault to a missing test result.
func (faults StorageFaults) Of(vm *ledger.VM) (worst StorageFault, found bool) {
	if len(faults) == 0 {
		return worst, false
	}
	EachDisk(vm, func(disk string, write bool) {
		switch f, ok := faults[disk]; {
		case !ok:
		case f.ReadOnly && !write: // The VM only reads this disk.
		case f.ReadOnly, worst.Met != haven.No: // Only read-only storage replaces a definite fault, because it rules a start out.
			worst, found = f, true
		}
	})
	return worst, found
}

// EachDisk visits the files and block devices that a VM cannot run without.
func EachDisk(vm *ledger.VM, visit func(disk string, write bool)) {
	writes := vm.Facts.Needs.Writes
	for _, w := range writes {
		if path.IsAbs(w.Name) {
			visit(w.Name, true)
		}
	}
	reads := func(disk string) {
		if path.IsAbs(disk) && !slices.ContainsFunc(writes, func(w haven.WritableDisk) bool { return w.Name == disk }) {
			visit(disk, false)
		}
	}
	for _, need := range vm.Facts.Needs.Host {
		if need.HoldsData() && !need.Optional() {
			reads(need.Name)
		}
	}
	for _, disk := range UnlistedDisks(vm) {
		reads(disk)
	}
}

// withStorage adds to lacks each of the given hosts on which a VM's storage does not work, with the reason.
func withStorage(lacks map[haven.HostID]string, vm *ledger.VM, hosts []haven.HostID, in Input) map[haven.HostID]string {
	for _, id := range hosts {
		if f, _ := in.Hosts[id].StorageFaults.Of(vm); f.Met == haven.No {
			if lacks == nil {
				lacks = map[haven.HostID]string{}
			}
			lacks[id] = f.String()
		}
	}
	return lacks
}

// avoidFaultyStorage rules out a VM's start on hosts where its storage is read-only. Hosts where the storage hangs
// or returns errors only become the last choice. The fault may be limited to another VM's disk, and a host tests
// the VM's own disks before it starts the VM.
func (pl *placer) avoidFaultyStorage(vm *ledger.VM, want *vmrestart.PlanVM) {
	for _, id := range pl.hostsWithFaults {
		switch f, _ := pl.in.Hosts[id].StorageFaults.Of(vm); {
		case f.ReadOnly:
			want.Lacks = withStorage(want.Lacks, vm, []haven.HostID{id}, pl.in)
		case f.Met == haven.No:
			if want.Failed == nil {
				want.Failed = map[haven.HostID]int{}
			}
			want.Failed[id] += ledger.MaxAttempts + 1
		}
	}
}
