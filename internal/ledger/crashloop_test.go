package ledger

import (
	"testing"
	"time"
)

// crashedAfter returns a VM that has crashed after each of the runs, and was restarted a second later.
func crashedAfter(runs ...time.Duration) (vm *VM, restarted time.Time) {
	vm, restarted = &VM{Desired: DesiredRunning}, stamp
	for _, run := range runs {
		crash := restarted.Add(run)
		restarted = crash.Add(time.Second)
		vm.Outages = append(vm.Outages, Outage{Cause: FreedByGone, From: crash, Until: restarted, To: "a"})
	}
	return vm, restarted
}

func TestCrashLoop(t *testing.T) {
	const s, m = time.Second, time.Minute
	for name, tt := range map[string]struct {
		runs    []time.Duration
		change  func(*VM)
		runsFor time.Duration
		want    bool
	}{
		"two crashes":                     {runs: []time.Duration{s, s}},
		"three crashes":                   {runs: []time.Duration{s, s, s}, runsFor: 4 * m, want: true},
		"stable since":                    {runs: []time.Duration{s, s, s}, runsFor: 5 * m},
		"a slow loop between its crashes": {runs: []time.Duration{s, 10 * m, 10 * m}, runsFor: 11 * m, want: true},
		"rare crashes":                    {runs: []time.Duration{s, 40 * m, 40 * m}},
		"a host's failure among them":     {runs: []time.Duration{s, s, s}, change: func(vm *VM) { vm.Outages[1].Cause = FreedByProof }},
		"shut down by its user":           {runs: []time.Duration{s, s, s}, change: func(vm *VM) { vm.Desired = DesiredStopped }},
		"started after a shutdown":        {runs: []time.Duration{s, s, s}, change: func(vm *VM) { vm.Outages[2].To = "" }},
		"down for a day": {
			runs: []time.Duration{s, s, s}, runsFor: 24 * time.Hour, want: true,
			change: func(vm *VM) { vm.Outages[2].To, vm.Outages[2].Until = "", time.Time{} },
		},
	} {
		vm, restarted := crashedAfter(tt.runs...)
		if tt.change != nil {
			tt.change(vm)
		}
		if got := vm.InCrashLoop(restarted.Add(tt.runsFor)); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
