package vmrestart_test

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

func TestOnlyFactsAndRulesKeepAVMFromItsLastHost(t *testing.T) {
	none, apart := vmrestart.Offer{Known: true}, vmrestart.PlanGroup{Name: "db", Apart: true, Strict: true}
	hosts := []vmrestart.PlanHost{
		{
			ID: "home", Returning: []haven.VMID{"vm"}, CPUs: 1, VCPUs: 8, Groups: map[vmrestart.PlanGroup]int{apart: 1},
			MachineTypes: none, CPUModels: none, Networks: none, Disks: none,
		},
		{ID: "other", FreeMiB: 8192},
	}
	for name, tt := range map[string]struct {
		vm   vmrestart.PlanVM
		want haven.HostID
	}{
		"memory and vCPUs":  {vmrestart.PlanVM{MemoryMiB: 4096, VCPUs: 4}, "home"},
		"host capabilities": {vmrestart.PlanVM{MachineType: "q35", CPUModel: "EPYC", Networks: []string{"bridge:br0"}}, "home"},
		"missing disk":      {vmrestart.PlanVM{Disks: []string{"/a.img"}}, "other"},
		"failed start":      {vmrestart.PlanVM{Failed: map[haven.HostID]int{"home": 1}}, "other"},
		"allowed hosts":     {vmrestart.PlanVM{Allowed: []haven.HostID{"other"}}, "other"},
		"preferred hosts":   {vmrestart.PlanVM{Preferred: []haven.HostID{"other"}}, "other"},
		"strict group":      {vmrestart.PlanVM{Groups: []vmrestart.PlanGroup{apart}}, "other"},
	} {
		tt.vm.ID, tt.vm.RanOn = "vm", "home"
		if got := vmrestart.Plan([]vmrestart.PlanVM{tt.vm}, hosts, vmrestart.PlanLimits{VCPURatio: 1})[0]; got.Host != tt.want {
			t.Errorf("%s: got %+v, want %s", name, got, tt.want)
		}
	}
}

func TestReturningVMStartsFirstAndIsNotMovedAside(t *testing.T) {
	hosts := []vmrestart.PlanHost{{ID: "home", FreeMiB: 4096, Returning: []haven.VMID{"own"}}, {ID: "other", FreeMiB: 1024}}
	vms := []vmrestart.PlanVM{{ID: "own", MemoryMiB: 1024}, {ID: "foreign", MemoryMiB: 4096}}
	got := vmrestart.Plan(vms, hosts, vmrestart.PlanLimits{StartsPerHost: 1})
	if got[0].Host != "home" || got[1].Host != "" || got[1].Hold != "" {
		t.Errorf("got %+v, want the foreign VM to wait for its turn", got)
	}
}
