package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// tries starts vm1 again and again, each line being "host what after": the VM is
// refused, locked, fails, or starts and ends by itself.
func tries(t *testing.T, s *State, script string) {
	t.Helper()
	at, words := stamp, []Absence{not("b", "b1"), not("c", "c1")}
	for line := range strings.Lines(strings.TrimSpace(script)) {
		f := strings.Fields(line)
		host, after := haven.HostID(f[0]), 2*time.Second
		if len(f) > 2 {
			after, _ = time.ParseDuration(f[2])
		}
		at = at.Add(after)
		epoch := s.VMs[vm1].Epoch + 1
		mustApply(t, s, order(vm1, epoch, host, haven.BootID(host+"1"), words...))
		status := map[string]haven.OrderStatus{"refused": haven.OrderRefused, "locked": haven.OrderFailed, "failed": haven.OrderFailed, "ended": haven.OrderStarted}[f[1]]
		r := report(vm1, epoch, host, haven.BootID(host+"1"), status)
		r.At, r.Report.Locked = at, f[1] == "locked"
		mustApply(t, s, r)
		if f[1] == "ended" {
			mustApply(t, s, FreeVM{VM: vm1, Epoch: epoch, Host: host, Boot: haven.BootID(host + "1"), Detail: "crashed", At: at})
		}
	}
}

// What repeats itself is one attempt with a count, and pushes out nothing that
// counts; a lock on the disks counts when it has lasted for too long.
func TestAttempts(t *testing.T) {
	for name, tt := range map[string]struct{ script, want string }{
		"failures count":                 {"b failed\nc failed\nb failed", "b failed! c failed! b failed!"},
		"refusals do not":                {"b refused\nc refused\nb refused\nb refused", "c refused b refused+2"},
		"a refusal between failures":     {"b failed\nb refused\nb failed\nb refused\nb refused", "b failed! b refused b failed! b refused+1"},
		"locks do not for a while":       {"b locked\nb locked\nc locked\nb locked", "c locked b locked+2"},
		"then they do":                   {"b locked\nb locked 1m\nb locked 2m\nb locked\nc locked", "b locked+1 b locked! b locked! c locked!"},
		"locks with a refusal between":   {"b locked\nb refused 1m\nb locked 1m\nb locked 1m", "b refused b locked+1 b locked!"},
		"another row after one that ran": {"b locked\nb locked 3m\nb ended 1s\nb locked 1m", "b locked b locked! b ended! b locked"},
		"what ran for long forgives":     {"b failed\nb ended 2h\nb ended 1m", "b ended! b ended!"},
	} {
		s := build(t, dead()...)
		tries(t, s, tt.script)
		var got []string
		for _, a := range s.VMs[vm1].Attempts {
			word := string(a.Status)
			if a.DisksLocked {
				word = "locked"
			} else if a.StoppedUnexpectedly {
				word = "ended"
			}
			if word = string(a.Host) + " " + word; a.MergedCount > 0 {
				word += fmt.Sprintf("+%d", a.MergedCount)
			}
			if a.CountsAgainstLimit() {
				word += "!"
			}
			got = append(got, word)
		}
		if s := strings.Join(got, " "); s != tt.want {
			t.Errorf("%s: %s, want %s", name, s, tt.want)
		}
	}
}

// P9: a VM that is tried again and again is held for that, without a gap, and named
// for a lock.
func TestHeldBetweenTries(t *testing.T) {
	s := build(t, dead()...)
	tries(t, s, "b locked\nb locked\nb locked")
	vm := s.VMs[vm1]
	if vm.Hold.Reason != haven.HoldLocked || !vm.Hold.Since.Equal(stamp.Add(2*time.Second)) {
		t.Errorf("%+v", vm.Hold)
	}
	mustApply(t, s, order(vm1, vm.Epoch+1, "c", "c1", not("b", "b1"), not("c", "c1")))
	if vm.Hold.Reason != haven.HoldLocked {
		t.Errorf("under an order: %+v", vm.Hold)
	}
	mustApply(t, s, report(vm1, vm.Epoch, "c", "c1", haven.OrderStarted))
	if vm.Hold.Reason != "" {
		t.Errorf("it runs and is held: %+v", vm.Hold)
	}
}

// A VM that was given up is started by nobody, until an operator says so or a host
// may take VMs that could not before. Where it failed is remembered, but for that host.
func TestGivenUp(t *testing.T) {
	gaveUp := func() *State {
		s := build(t, dead()...)
		tries(t, s, "b failed\nc failed")
		mustApply(t, s, GiveUpVM{VM: vm1, Epoch: s.VMs[vm1].Epoch, Why: "used up", At: stamp})
		return s
	}
	next := order(vm1, 4, "b", "b1", not("b", "b1"), not("c", "c1"))
	if err := gaveUp().Apply(next, pos); err == nil || !strings.Contains(err.Error(), "used up") {
		t.Errorf("it is ordered: %v", err)
	}
	d := register("d", "d1", "sd", 1)
	for name, tt := range map[string]struct {
		cmds []Command
		left int // attempts that are remembered
		may  bool
	}{
		"an operator":                {[]Command{RetryVM{VM: vm1, Epoch: 3, By: "op", At: stamp}}, 2, true},
		"a host joins":               {[]Command{d}, 2, true},
		"one on which it failed":     {[]Command{register("b", "b2", "sb", 2)}, 1, true},
		"only its agent was started": {[]Command{register("b", "b1", "sb", 2)}, 2, false},
		"a witness":                  {[]Command{RegisterHost{Host: "w", Role: haven.RoleWitness, Boot: "w1", State: "sw", Incarnation: 1}}, 2, false},
		"maintenance":                {[]Command{SetMaintenance{Host: "b", On: true, By: "op"}}, 2, false},
		"the end of maintenance":     {[]Command{SetMaintenance{Host: "b", On: true, By: "op"}, SetMaintenance{Host: "b", By: "op"}}, 1, true},
	} {
		s := gaveUp()
		for _, c := range tt.cmds {
			mustApply(t, s, c)
		}
		if vm := s.VMs[vm1]; (vm.GaveUp == nil) != tt.may || (vm.AttemptsResetEpoch == vm.Epoch) != tt.may || len(vm.Attempts) != tt.left {
			t.Errorf("%s: %+v, forgiven up to %d of %d, attempts %+v", name, vm.GaveUp, vm.AttemptsResetEpoch, vm.Epoch, vm.Attempts)
		}
	}
	s := gaveUp()
	mustApply(t, s, RetryVM{VM: vm1, Epoch: 3, By: "op", At: stamp})
	if err := s.Apply(GiveUpVM{VM: vm1, Epoch: 3, Why: "used up", At: stamp}, pos); err == nil || s.VMs[vm1].GaveUp != nil {
		t.Errorf("a master that looked before the operator spoke has the last word: %v", err)
	}
	for _, c := range []Command{RetryVM{VM: vm1, Epoch: 3, At: stamp}, RetryVM{VM: vm1, Epoch: 2, By: "op", At: stamp}, RetryVM{VM: vm2, Epoch: 3, By: "op", At: stamp}} {
		if err := gaveUp().Apply(c, pos); err == nil {
			t.Errorf("%+v was taken", c)
		}
	}
}
