package predict

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/failover"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

func TestOnlyLocksThatNeverEndBlockReadiness(t *testing.T) {
	o := recovery.Outlook{VMs: []vmrestart.PlanVM{
		{ID: "1", Name: "on-v3", Last: "a"},
		{ID: "2", Name: "on-v4", Last: "a"},
		{ID: "3", Name: "not-restarted", Last: "a", Priority: haven.PriorityOff},
		{ID: "4", Name: "elsewhere", Last: "b"},
	}}
	got := lockedOut(o, map[haven.HostID]hostLocks{"a": {Waits: []client.LockWait{
		{End: client.LockEndNever, VMs: []haven.VMID{"1", "3"}},
		{End: client.LockEndLease, Wait: 90000, VMs: []haven.VMID{"2"}},
	}}})
	if want := []failover.VM{{Name: "on-v3", Hold: haven.HoldLocked}}; len(got) != 1 || !slices.Equal(got["a"], want) {
		t.Errorf("got %v, want %v on a", got, want)
	}
}
