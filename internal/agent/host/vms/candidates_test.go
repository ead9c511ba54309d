package vms

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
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
	must.NoError(t, df.candidates.add(vm1, read))
	must.NoError(t, df.candidates.add(vm2, read))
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

// P1: the next agent filters the VM even if the host is cut off before it gets a list.
func TestCandidateOutlivesACrashOfTheAgent(t *testing.T) {
	file, read := filepath.Join(t.TempDir(), "candidates"), time.Now()
	afterCrash := func() []haven.VMID {
		next := &Definitions{}
		next.candidates.load(file, read.Add(time.Hour))
		return next.ProtectedIDs()
	}
	var c candidates
	c.load(file, read)
	must.NoError(t, c.add(vm1, read))
	must.NoError(t, c.add(vm2, read.Add(protectedWithin)))
	if got := afterCrash(); !slices.Equal(got, []haven.VMID{vm1, vm2}) {
		t.Errorf("without a list: %v", got)
	}
	c.settle([]haven.VMAssignment{{VM: vm2}}, read.Add(protectedWithin+time.Second))
	if got := afterCrash(); !slices.Equal(got, []haven.VMID{vm2}) {
		t.Errorf("after a list that is too late for one, and names the other: %v", got)
	}
}
