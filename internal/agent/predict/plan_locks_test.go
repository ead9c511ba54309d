package predict

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestPlanIncludesLockWaits(t *testing.T) {
	var p client.FailurePlan
	for _, id := range []haven.VMID{"free", "v4", "v3", "ceph"} {
		runs := client.Millis(5000)
		p.VMs = append(p.VMs, client.PlannedVM{VM: id, From: "h1", To: "h2", Runs: &runs})
	}
	addLockWaits(&p, []client.LockWait{
		{Place: "/v3", End: client.LockEndNever, VMs: []haven.VMID{"v3"}},
		{Place: "/v4", End: client.LockEndLease, Wait: 90000, VMs: []haven.VMID{"v4", "v3"}},
		{Place: "/fast", End: client.LockEndRelease, Wait: 3000, VMs: []haven.VMID{"v4"}},
		{Place: "/ceph", End: client.LockEndLease, Wait: 300000, VMs: []haven.VMID{"ceph"}},
	})
	// The first retry after 300 s comes at 180 + 15 + 60 + 120 s.
	if *p.VMs[0].Runs != 5000 || *p.VMs[1].Runs != 95000 || *p.VMs[3].Runs != 380000 || p.All != 380000 {
		t.Errorf("times %d, %d and %d ms, all after %d ms", *p.VMs[0].Runs, *p.VMs[1].Runs, *p.VMs[3].Runs, p.All)
	}
	if vm := p.VMs[2]; vm.To != "" || vm.Runs != nil || vm.Hold != haven.HoldLocked || p.Left != 1 || p.Locked != 1 {
		t.Errorf("on NFSv3: %+v; %d left, %d locked", vm, p.Left, p.Locked)
	}
}
