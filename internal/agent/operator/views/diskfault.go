package views

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// FailingVMs returns the VMs whose disk requests keep failing. Only the master knows of any.
func (vw *Views) FailingVMs(s *ledger.State) []recovery.FailingVM {
	term := vw.d.Master.CurrentTerm()
	if term == nil || term.LastInput() == nil {
		return nil
	}
	return recovery.FailingVMs(s, term.LastInput())
}

// addDiskFaults marks the VMs whose disk requests fail. The result of a failed storage test stays,
// because it names the cause.
func addDiskFaults(all []client.VM, failing []recovery.FailingVM) {
	for _, f := range failing {
		for i := range all {
			if v := &all[i]; v.VM == f.VM && v.Owner == f.Host && v.StorageProblem == "" {
				v.StorageProblem, v.StorageRemedy = f.Problem, recovery.DiskFaultRemedy
			}
		}
	}
}

// reportDiskFaults makes a status unhealthy if disk requests fail, and returns short views of those VMs.
func reportDiskFaults(st *client.Status, failing []recovery.FailingVM) (vms []client.VM) {
	if len(failing) == 0 {
		return nil
	}
	var names []string
	for _, f := range failing {
		names = append(names, f.Name)
		vms = append(vms, client.VM{VM: f.VM, Name: f.Name, Owner: f.Host, StorageProblem: f.Problem, StorageRemedy: recovery.DiskFaultRemedy})
	}
	sentence := fmt.Sprintf("The disk requests of %s are failing.", recovery.SomeNames(slices.Compact(names)))
	if !st.Healthy {
		sentence = st.Sentence + " " + sentence
	}
	st.Sentence, st.Healthy = sentence, false
	return vms
}
