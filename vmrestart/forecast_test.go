package vmrestart

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// What is told beforehand of one failure is what Survives would say of it.
func TestPlanFailureAgreesWithSurvives(t *testing.T) {
	left := 0
	for seed := range uint64(500) {
		vms, hosts, limits := drawRules(seeded(seed), 6, 4)
		for h := range hosts {
			hosts[h].Groups = nil
		}
		lost := map[haven.HostID]int{}
		for _, l := range Survives(hosts, vms, limits, 1).Worst {
			lost[l.Hosts[0]] = len(l.Left)
		}
		for _, h := range hosts {
			placed := PlanFailure(hosts, vms, limits, []haven.HostID{h.ID})
			if n := len(slices.DeleteFunc(slices.Clone(vms), func(vm PlanVM) bool { return vm.Last != h.ID })); n != len(placed) {
				t.Fatalf("seed %d, %s: %d of %d VMs are told of", seed, h.ID, len(placed), n)
			}
			without := 0
			for _, p := range placed {
				if p.Host == h.ID {
					t.Fatalf("seed %d: %s goes to the failed host", seed, p.VM)
				}
				if p.Host == "" && p.Hold != haven.HoldActionNone {
					without++
				}
			}
			if without != lost[h.ID] {
				t.Fatalf("seed %d, %s: %d left out, Survives says %d", seed, h.ID, without, lost[h.ID])
			}
			left += without
		}
	}
	if left == 0 {
		t.Error("the cases do not show enough")
	}
}

func TestStartTimes(t *testing.T) {
	after := func(vm string, ready haven.Readiness) []haven.StartAfter {
		return []haven.StartAfter{{VM: vm, Ready: ready, TimeoutS: 100}}
	}
	queued := func(id haven.VMID, p haven.Priority, a ...haven.StartAfter) WaveVM {
		return WaveVM{ID: id, Name: string(id), Phase: WaveQueued, Priority: p, After: a}
	}
	closed := func(phase WavePhase) WaveVM {
		return WaveVM{ID: "b", Name: "b", Phase: phase, NeverMeets: []haven.Readiness{"tcp:80"}}
	}
	tests := []struct {
		name   string
		vms    []WaveVM
		placed string // host of each VM, - for none
		want   string // seconds of each VM, - for never
	}{
		{"all at once", []WaveVM{queued("a", ""), queued("b", "")}, "xx", "[10 10]"},
		{"one after the other on one host", []WaveVM{queued("a", ""), queued("b", ""), queued("c", "")}, "xxx", "[10 10 20]"},
		{"two hosts", []WaveVM{queued("a", ""), queued("b", ""), queued("c", "")}, "xxy", "[10 10 10]"},
		{"as many as the cluster takes", []WaveVM{queued("a", ""), queued("b", ""), queued("c", ""), queued("d", "")}, "xxyy", "[10 10 10 20]"},
		{"by priority", []WaveVM{queued("a", haven.PriorityLow), queued("b", ""), queued("c", haven.PriorityHigh)}, "xxx", "[20 10 10]"},
		{"after another", []WaveVM{queued("a", "", after("b", "tcp:80")...), queued("b", "")}, "xx", "[20 10]"},
		{"after a delay", []WaveVM{queued("a", "", after("b", "delay:7")...), queued("b", "")}, "xy", "[27 10]"},
		{"after one that runs", []WaveVM{queued("a", "", after("b", "guest-agent")...), {ID: "b", Name: "b", Phase: WaveRunning}}, "x-", "[10 -]"},
		{"after one without a host", []WaveVM{queued("a", "", after("b", "")...), queued("b", "")}, "x-", "[110 -]"},
		{"after a port that never opens", []WaveVM{queued("a", "", after("b", "tcp:80")...), closed(WaveQueued)}, "xx", "[110 10]"},
		{"after such a port of one that runs", []WaveVM{queued("a", "", after("b", "tcp:80")...), closed(WaveRunning)}, "x-", "[110 -]"},
		{"after its other port", []WaveVM{queued("a", "", after("b", "tcp:81")...), closed(WaveQueued)}, "xx", "[20 10]"},
		{"a circle", []WaveVM{queued("a", "", after("b", "")...), queued("b", "", after("a", "")...)}, "xx", "[10 10]"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var placed []Placement
			for i, vm := range tt.vms {
				if host := tt.placed[i : i+1]; host != "-" {
					placed = append(placed, Placement{VM: vm.ID, Host: haven.HostID(host)})
				}
			}
			times := StartTimes(tt.vms, placed, StartPace{PerHost: 2, Total: 3, Took: 10 * time.Second})
			var got []string
			for _, vm := range tt.vms {
				if at, ok := times[vm.ID]; ok {
					got = append(got, fmt.Sprint(at.Seconds()))
				} else {
					got = append(got, "-")
				}
			}
			if fmt.Sprint(got) != tt.want {
				t.Errorf("%v, want %s", got, tt.want)
			}
		})
	}
}
