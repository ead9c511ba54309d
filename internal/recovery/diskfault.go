package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// DiskFaultAdvice says what to do on the host of a VM whose disk requests fail. A reboot from within
// the guest is not enough after lost NFS locks, because QEMU must open the image again.
const DiskFaultAdvice = "check the storage, the owner of the disk image, and the kernel log for lost NFS locks. " +
	"If the errors go on after the repair, or the guest has made its file system read-only, shut the VM down and start it again"

// FailingVM is a VM, protected or not, whose disk requests keep failing. Haven only reports it (P4).
type FailingVM struct {
	VM      haven.VMID
	Name    string
	Host    haven.HostID
	Problem string    // a clause about each failing disk
	Since   time.Time // of its oldest fault, by its host's clock
}

// FailingVMs returns the VMs whose disk requests keep failing on the hosts that report, sorted by name.
func FailingVMs(s *ledger.State, in *Input) (all []FailingVM) {
	for host, view := range in.Hosts {
		if view.Connected {
			all = append(all, failingOn(s, host, &view, view.DiskFaults)...)
		}
	}
	slices.SortFunc(all, func(a, b FailingVM) int {
		return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM), cmp.Compare(a.Host, b.Host))
	})
	return all
}

// failingOn groups faults of a host by VM. It leaves out stale copies, whose requests are meant to fail.
func failingOn(s *ledger.State, host haven.HostID, view *HostView, faults []haven.DiskFault) (all []FailingVM) {
	for _, fault := range faults {
		vm := s.VMs[fault.VM]
		staleCopy := vm != nil && (vm.Owner != host || vm.Phase != ledger.PhaseOwned)
		if staleCopy || view.CurrentInventory().Has(fault.VM) == haven.No {
			continue
		}
		if len(all) > 0 && all[len(all)-1].VM == fault.VM {
			last := &all[len(all)-1]
			last.Problem += "; " + diskProblem(fault)
			if fault.Since.Before(last.Since) {
				last.Since = fault.Since
			}
			continue
		}
		info, _ := view.CurrentInventory().Find(fault.VM)
		name := cmp.Or(info.Name, s.VMName(fault.VM), string(fault.VM))
		all = append(all, FailingVM{VM: fault.VM, Name: name, Host: host, Problem: diskProblem(fault), Since: fault.Since})
	}
	return all
}

func diskProblem(fault haven.DiskFault) string {
	disk := "a disk"
	if fault.Disk.Target != "" {
		disk = "disk " + fault.Disk.Target
	}
	if fault.Disk.Path != "" {
		disk += " (" + fault.Disk.Path + ")"
	}
	if fault.Idle {
		return "requests to " + disk + " failed, and the guest has not written to it since"
	}
	return "requests to " + disk + " keep failing"
}
