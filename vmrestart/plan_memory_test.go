package vmrestart

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// Host a has more unassigned memory than b, but its own programs use most of that.
func TestVMAvoidsAHostThatNeedsItsMemoryItself(t *testing.T) {
	together := []PlanGroup{{Name: "g", Strict: true}}
	pair := func(mib uint64) []PlanVM {
		return []PlanVM{{ID: "1", MemoryMiB: mib, Groups: together}, {ID: "2", MemoryMiB: mib, Groups: together}}
	}
	large := []PlanVM{{ID: "1", MemoryMiB: 12, Preferred: []haven.HostID{"a"}}}
	for name, tt := range map[string]struct {
		vms    []PlanVM
		change func(a, b *PlanHost)
		want   string // each VM's host, with ! if it lacks memory there
	}{
		"another host has room":     {vms: large, want: "b"},
		"a small VM fits":           {vms: []PlanVM{{ID: "1", MemoryMiB: 4}}, want: "a"},
		"no other host has room":    {large, func(_, b *PlanHost) { b.FreeMiB = 11 }, "a!"},
		"the other host lacks less": {large, func(_, b *PlanHost) { b.HostExcessMiB = 3 }, "b!"},
		"it ran there":              {large, func(a, _ *PlanHost) { a.Returning = []haven.VMID{"1"} }, "a"},
		"huge pages": {
			[]PlanVM{{ID: "1", MemoryMiB: 12, HugePages: true}}, func(a, _ *PlanHost) { a.FreeMiB, a.HugePagesMiB = 28, 12 }, "a",
		},
		"the first VM takes what is left":  {vms: []PlanVM{{ID: "1", MemoryMiB: 3, Last: "a"}, {ID: "2", MemoryMiB: 3, Last: "a"}}, want: "ab"},
		"a group needs room for all":       {vms: pair(3), want: "bb"},
		"a group is not split to avoid it": {vms: pair(8), want: "a!a!"},
	} {
		hosts := []PlanHost{{ID: "a", FreeMiB: 16, HostExcessMiB: 12}, {ID: "b", FreeMiB: 13}}
		if tt.change != nil {
			tt.change(&hosts[0], &hosts[1])
		}
		var got strings.Builder
		for _, p := range Plan(tt.vms, hosts, PlanLimits{StartsPerHost: 4}) {
			got.WriteString(string(p.Host))
			if strings.Contains(p.Why, "too few") {
				got.WriteString("!")
			}
		}
		if got.String() != tt.want {
			t.Errorf("%s: got %s, want %s", name, &got, tt.want)
		}
	}
}
