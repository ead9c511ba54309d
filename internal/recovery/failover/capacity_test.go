package failover

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

func TestCapacitySentenceNamesTheFailingHosts(t *testing.T) {
	host := func(id haven.HostID, free uint64) vmrestart.PlanHost {
		return vmrestart.PlanHost{ID: id, FreeMiB: free}
	}
	vm := func(id haven.VMID, on haven.HostID, mib uint64) vmrestart.PlanVM {
		return vmrestart.PlanVM{ID: id, Name: string(id), Last: on, MemoryMiB: mib}
	}
	three := []vmrestart.PlanHost{host("a", 4096), host("b", 4096), host("c", 4096)}
	tests := []struct {
		name          string
		planningInput recovery.PlanningInput
		failures      int
		survived      int
		want          string
	}{
		{"room", recovery.PlanningInput{Hosts: three, VMs: []vmrestart.PlanVM{vm("1", "a", 4096)}}, 1, 1, "All VMs would find a host if any 1 host failed."},
		{"room for two", recovery.PlanningInput{Hosts: three, VMs: []vmrestart.PlanVM{vm("1", "a", 4096)}}, 2, 2, "All VMs would find a host if any 2 hosts at once failed."},
		{"no room", recovery.PlanningInput{Hosts: three, VMs: []vmrestart.PlanVM{vm("1", "a", 6144)}, WaitingVMs: 3}, 1, 0, "If a failed, 1 VM would find no host; 6.0 GiB are missing."},
		{
			"one that cannot move",
			recovery.PlanningInput{Hosts: three, VMs: []vmrestart.PlanVM{{ID: "1", Last: "a", MemoryMiB: 1, Allowed: []haven.HostID{"a"}}}},
			1, 1,
			"All VMs would find a host if any 1 host failed. Not counted: 1 VM that a policy allows on one host only.",
		},
		{
			"one that a device ties to its host",
			recovery.PlanningInput{Hosts: three, VMs: []vmrestart.PlanVM{{ID: "1", Last: "a", MemoryMiB: 1, Allowed: []haven.HostID{"a"}, AllowedWhy: "a device"}}},
			1, 0,
			"If a failed, 1 VM would find no host.",
		},
		{
			"room for one, not for two",
			recovery.PlanningInput{Hosts: three, VMs: []vmrestart.PlanVM{vm("1", "a", 3072), vm("2", "b", 3072)}},
			2, 1,
			"If a and b failed, 1 VM would find no host; 3.0 GiB are missing. Any 1 host may fail.",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if v := Capacity(tt.planningInput, nil, client.Capacity{}, tt.failures); v.Sentence != tt.want || v.Survived != tt.survived {
				t.Errorf("%d: %s\nwant %d: %s", v.Survived, v.Sentence, tt.survived, tt.want)
			}
		})
	}
}

// A lasting shortage is reported once. Its end is reported only if the shortage was.
func TestCapacityAlarmReportsOnlyLastingChanges(t *testing.T) {
	const y, n, u = haven.Yes, haven.No, haven.Unknown
	tests := []struct {
		name  string
		state []haven.Tri // one each 10 s
		want  string      // a letter for each: l lost, b back, - nothing
	}{
		{"never lost", []haven.Tri{y, y, y, y, y}, "-----"},
		{"lost and back", []haven.Tri{y, n, n, n, n, n, y, y, y, y, y}, "----l----b-"},
		{"a restart", []haven.Tri{y, y, n, n, y, y, y, y}, "--------"},
		{"it flaps while it is lost", []haven.Tri{n, n, n, n, y, n, y, n, n, n, n, n}, "---l--------"},
		{"a new master finds it lost", []haven.Tri{n, n, n, n, n}, "---l-"},
		{"unknown changes nothing", []haven.Tri{n, n, n, n, u, u, u, u, u, n}, "---l------"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var c CapacityAlarm
			got := ""
			for i, state := range tt.state {
				notice := c.Step(time.Unix(int64(10*i), 0), client.Capacity{Survives: state})
				switch {
				case notice == nil:
					got += "-"
				case notice.Alarm:
					got += "l"
				default:
					got += "b"
				}
			}
			if got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}
		})
	}
}
