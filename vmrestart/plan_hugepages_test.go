package vmrestart

import "testing"

func TestPlanFillsHugePagesAndOtherMemoryApart(t *testing.T) {
	hosts := []PlanHost{{ID: "a", FreeMiB: 1000, HugePagesMiB: 800}}
	vms := []PlanVM{
		{ID: "huge", MemoryMiB: 700, HugePages: true},
		{ID: "too-large", MemoryMiB: 250},
		{ID: "fits", MemoryMiB: 200},
		{ID: "one-too-many", MemoryMiB: 50},
	}
	for i, p := range Plan(vms, hosts, PlanLimits{StartsPerHost: 10}) {
		if placed := p.Host != ""; placed != (i%2 == 0) {
			t.Errorf("%+v", p)
		}
	}
}
