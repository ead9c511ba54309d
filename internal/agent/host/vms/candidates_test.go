package vms

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// P1: only a master's list ends the doubt, so a host that is cut off keeps filtering the VM.
func TestVMCountsAsProtectedOnceItsDefinitionIsRead(t *testing.T) {
	df, read := &Definitions{}, time.Now().Add(-time.Hour)
	want := func(when string, ids ...haven.VMID) {
		t.Helper()
		if got := df.ProtectedIDs(); !slices.Equal(got, ids) {
			t.Errorf("%s: %v, want %v", when, got, ids)
		}
	}
	df.candidates.add(vm1, read)
	df.candidates.add(vm2, read)
	want("without a list", vm1, vm2)

	df.candidates.settle(nil, read.Add(time.Second))
	want("after a list that may be older than the commit", vm1, vm2)

	list := []haven.VMAssignment{{VM: vm2}}
	df.protected.Store(&list)
	df.candidates.settle(list, read.Add(2*time.Second))
	want("after a list with one of them", vm1, vm2)

	df.candidates.settle(list, read.Add(protectedWithin+time.Second))
	want("after a late list without the other", vm2)
}
