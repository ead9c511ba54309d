package views

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// FailingVMs returns the VMs whose disk requests keep failing. Only the master knows of any.
func (vw *Views) FailingVMs(s *ledger.State) []recovery.FailingVM {
	in := vw.guestInput()
	if in == nil {
		return nil
	}
	return recovery.FailingVMs(s, in)
}

// addDiskFaults sets StorageProblem for the VMs whose disk requests fail. It does not overwrite a problem
// from a failed storage test, because that one names the cause.
func addDiskFaults(all []client.VM, failing []recovery.FailingVM) {
	type place struct {
		vm   haven.VMID
		host haven.HostID
	}
	problems := make(map[place]string, len(failing))
	for _, f := range failing {
		problems[place{f.VM, f.Host}] = f.Problem
	}
	for i := range all {
		v := &all[i]
		if problem, fails := problems[place{v.VM, v.Owner}]; fails && v.StorageProblem == "" {
			v.StorageProblem, v.StorageFix = problem, recovery.DiskFaultAdvice
		}
	}
}

// failingViews returns short views of the VMs whose disk requests fail.
func failingViews(failing []recovery.FailingVM) (vms []client.VM) {
	for _, f := range failing {
		vms = append(vms, client.VM{VM: f.VM, Name: f.Name, Owner: f.Host, StorageProblem: f.Problem, StorageFix: recovery.DiskFaultAdvice})
	}
	return vms
}

// diskFaultSentence names the VMs whose disk requests fail, or returns "".
func diskFaultSentence(failing []recovery.FailingVM) string {
	if len(failing) == 0 {
		return ""
	}
	var names []string
	for _, f := range failing {
		names = append(names, f.Name)
	}
	return fmt.Sprintf("The disk requests of %s are failing.", recovery.SomeNames(slices.Compact(names)))
}
