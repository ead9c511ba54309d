package recovery

import (
	"fmt"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

func TestHeadroomExcludesTheFailoverReserve(t *testing.T) {
	hosts := func(freeGiB ...uint64) (all []vmrestart.PlanHost) {
		for i, gib := range freeGiB {
			all = append(all, vmrestart.PlanHost{ID: haven.HostID(rune('a' + i)), FreeMiB: gib << 10})
		}
		return all
	}
	vm := func(on haven.HostID, gib uint64) vmrestart.PlanVM {
		return vmrestart.PlanVM{ID: haven.VMID(fmt.Sprint(on, gib)), Last: on, MemoryMiB: gib << 10}
	}
	pinned, away := vm("a", 30), hosts(8, 8, 64)
	pinned.Allowed, away[2].Refuses = []haven.HostID{"a"}, "it is in maintenance"
	type vms = []vmrestart.PlanVM
	tests := []struct {
		name             string
		hosts            []vmrestart.PlanHost
		running, waiting vms
		failures         int
		overheadMiB      uint64
		want             string
	}{
		{name: "the new VM must fail over too", hosts: hosts(32, 8), failures: 1, want: "free 40, reserve 0 [], largest 8"},
		{name: "no failure is planned for", hosts: hosts(32, 8), running: vms{vm("a", 4)}, want: "free 40, reserve 0 [], largest 32"},
		{name: "overhead counts", hosts: hosts(32, 8), failures: 1, overheadMiB: 256, want: "free 40, reserve 0 [], largest 7"},
		{name: "the reserve stays free", hosts: hosts(20, 26), running: vms{vm("a", 12), vm("b", 6)}, failures: 1, want: "free 46, reserve 12 [a], largest 14"},
		{name: "two failures", hosts: hosts(20, 26, 30), running: vms{vm("a", 12), vm("b", 6), vm("c", 2)}, failures: 2, want: "free 76, reserve 18 [a b], largest 12"},
		{name: "full", hosts: hosts(4, 4), running: vms{vm("a", 4), vm("b", 4)}, failures: 1, want: "free 8, reserve 4 [a], largest 0"},
		{name: "a pinned VM needs no reserve", hosts: hosts(8, 8), running: vms{pinned}, failures: 1, want: "free 16, reserve 0 [], largest 8"},
		{name: "a host that takes no VMs", hosts: away, failures: 1, want: "free 16, reserve 0 [], largest 8"},
		{name: "a waiting VM has its room", hosts: hosts(16, 16), waiting: vms{vm("a", 10)}, failures: 1, want: "free 22, reserve 10 [a], largest 6"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := PlanningInput{Hosts: tt.hosts, VMs: tt.running, Limits: vmrestart.PlanLimits{StartsPerHost: 1}}
			h := Headroom{pendingInput{in, tt.waiting}, tt.overheadMiB}
			reserve, of := h.Reserve(tt.failures)
			if got := fmt.Sprintf("free %d, reserve %d %v, largest %d", h.FreeMiB()>>10, reserve>>10, of, h.LargestVMMiB(tt.failures)>>10); got != tt.want {
				t.Errorf("got %s, want %s", got, tt.want)
			}
		})
	}
}
