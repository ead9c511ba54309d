package vms

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// isolationStep is one input to the isolation response, and its output.
type isolationStep struct {
	at  time.Duration
	in  isolationInput
	out isolationOutput
}

// checkStopAllowed is the reference model: it has no state, and reads the whole history. It returns an error if
// the output of the last step is not allowed.
func checkStopAllowed(action config.IsolationAction, delay, shutdown time.Duration, history []isolationStep) error {
	now := history[len(history)-1]
	if len(now.out.Stop) == 0 && !now.out.AnnounceStopping {
		return nil
	}
	actionFor := func(m isolationStep, id haven.VMID) config.IsolationAction {
		if own := m.in.Policies[id]; own != "" {
			return own
		}
		return action
	}
	mayAct := action != config.IsolationLeave
	for _, m := range history {
		mayAct = mayAct || m.in.HasStoppedVMs
		for _, id := range m.in.VMs {
			mayAct = mayAct || actionFor(m, id) != config.IsolationLeave
		}
	}
	if !mayAct {
		return fmt.Errorf("it acts although the action is to leave all VMs running")
	}
	if !now.in.Isolated {
		return fmt.Errorf("it acts although the host is not isolated")
	}
	// During the current isolation, the other hosts must at some time have had a master for the whole delay.
	from := len(history) - 1
	for from > 0 && history[from-1].in.Isolated {
		from--
	}
	delayPassed := false
	for i := from; i < len(history); i++ {
		for k := i; k < len(history) && history[k].in.OthersHaveMaster; k++ {
			if history[k].at-history[i].at >= delay && history[k].in.WhyKeepRunning == "" {
				delayPassed = true
			}
		}
	}
	if !delayPassed {
		return fmt.Errorf("it acts although it was not isolated from a working cluster for %s", delay)
	}
	if len(now.out.Stop) > 0 && (!now.in.Announced || !now.in.OthersHaveMaster) {
		return fmt.Errorf("it stops VMs before its announcement is stored, or while no master could restart them")
	}
	for _, s := range now.out.Stop {
		if !slices.Contains(now.in.VMs, s.VM) {
			return fmt.Errorf("it stops %s, which is not protected here", s.VM)
		}
		switch own := actionFor(now, s.VM); {
		case own == config.IsolationLeave:
			return fmt.Errorf("it stops %s, which must be left running", s.VM)
		case s.Graceful && own == config.IsolationPowerOff:
			return fmt.Errorf("it shuts %s down gracefully, which must be powered off", s.VM)
		case s.Graceful || own == config.IsolationPowerOff:
			continue
		}
		asked := false
		for _, m := range history[from:] {
			asked = asked || now.at-m.at >= shutdown && slices.Contains(m.out.Stop, vmStop{VM: s.VM, Graceful: true})
		}
		if !asked {
			return fmt.Errorf("it powers %s off without giving it %s to shut down", s.VM, shutdown)
		}
	}
	return nil
}

// P4: in random histories no VM is stopped unless the model allows it, and none ever with the action "leave".
func TestIsolationResponseMatchesReferenceModel(t *testing.T) {
	stops := 0
	property.Check(t, func(t *rapid.T) {
		action := rapid.SampledFrom([]config.IsolationAction{config.IsolationLeave, config.IsolationShutdown, config.IsolationPowerOff}).Draw(t, "action")
		r := &isolationResponse{Action: action, Delay: 10 * time.Second, ShutdownTimeout: 20 * time.Second}
		// Small numbers are drawn more often than large ones.
		mostly := func(what string) bool { return rapid.IntRange(0, 79).Draw(t, what) < 79 }
		var history []isolationStep
		policies := map[haven.VMID]config.IsolationAction{
			vm2: rapid.SampledFrom([]config.IsolationAction{"", config.IsolationLeave, config.IsolationShutdown, config.IsolationPowerOff}).Draw(t, "policy"),
		}
		at := time.Duration(0)
		for range rapid.IntRange(20, 80).Draw(t, "steps") {
			at += time.Duration(rapid.IntRange(100, 6000).Draw(t, "pause")) * time.Millisecond
			in := isolationInput{Isolated: mostly("isolated"), OthersHaveMaster: mostly("others have a master"), Announced: mostly("announced"), Policies: policies, HasStoppedVMs: !mostly("stopped")}
			if !mostly("armed") {
				in.WhyKeepRunning = "an operator says so"
			}
			for _, id := range []haven.VMID{vm1, vm2} {
				if rapid.Bool().Draw(t, "present") {
					in.VMs = append(in.VMs, id)
				}
			}
			out := r.Step(at, in)
			history = append(history, isolationStep{at, in, out})
			stops += len(out.Stop)
			if err := checkStopAllowed(action, r.Delay, r.ShutdownTimeout, history); err != nil {
				t.Fatalf("P4: %v at %s: %+v", err, at, out)
			}
		}
	}, func(lacks property.Lacks) {
		if stops < 20 {
			lacks("only %d stops: the check proves little", stops)
		}
	})
}

// An agent that restarts after it stopped its only stoppable VM keeps announcing the stop. Otherwise the VM would
// stay down until the host is back.
func TestRestartedAgentKeepsAnnouncingStoppedVMs(t *testing.T) {
	for _, stopped := range []bool{true, false} {
		r := &isolationResponse{Action: config.IsolationLeave, Delay: 10 * time.Second}
		in := isolationInput{Isolated: true, OthersHaveMaster: true, Announced: true, HasStoppedVMs: stopped}
		r.Step(0, in)
		if out := r.Step(10*time.Second, in); out.AnnounceStopping != stopped || len(out.Stop) > 0 {
			t.Errorf("stopped %t: %+v", stopped, out)
		}
	}
}

func TestIsolatedHostAnnouncesAndThenStopsVMs(t *testing.T) {
	ready := isolationInput{Isolated: true, OthersHaveMaster: true, Announced: true, VMs: []haven.VMID{vm1}}
	with := func(change func(in *isolationInput)) isolationInput {
		in := ready
		change(&in)
		return in
	}
	isolated := with(func(in *isolationInput) { in.Announced = false })
	onlyVM1Stops := with(func(in *isolationInput) {
		in.VMs, in.Policies = []haven.VMID{vm1, vm2}, map[haven.VMID]config.IsolationAction{vm1: config.IsolationPowerOff}
	})
	type step struct {
		at         time.Duration
		in         isolationInput
		announcing bool
		stop       []vmStop
	}
	forced, graceful := []vmStop{{VM: vm1, Graceful: false}}, []vmStop{{VM: vm1, Graceful: true}}
	tests := []struct {
		name   string
		action config.IsolationAction
		steps  []step
	}{
		{"leave", config.IsolationLeave, []step{{0, ready, false, nil}, {time.Hour, ready, false, nil}}},
		{"no action at all", "", []step{{0, ready, false, nil}, {time.Hour, ready, false, nil}}},
		{"power-off: announce first, then stop the VM until it is gone", config.IsolationPowerOff, []step{
			{0, isolated, false, nil},
			{29 * time.Second, isolated, false, nil},
			{30 * time.Second, isolated, true, nil},
			{31 * time.Second, ready, true, forced},
			{32 * time.Second, ready, true, nil},
			{37 * time.Second, ready, true, forced},
			{38 * time.Second, with(func(in *isolationInput) { in.VMs = nil }), true, nil},
		}},
		{"shutdown: graceful first, forced after the timeout", config.IsolationShutdown, []step{
			{0, isolated, false, nil},
			{30 * time.Second, isolated, true, nil},
			{31 * time.Second, ready, true, graceful},
			{90 * time.Second, ready, true, graceful},
			{152 * time.Second, ready, true, forced},
		}},
		{"the network comes back before the delay", config.IsolationPowerOff, []step{
			{0, isolated, false, nil},
			{29 * time.Second, isolationInput{OthersHaveMaster: true}, false, nil},
			{30 * time.Second, ready, false, nil},
			{59 * time.Second, ready, false, nil},
			{60 * time.Second, ready, true, forced},
		}},
		{"the network comes back after the announcement, before any stop", config.IsolationPowerOff, []step{
			{0, isolated, false, nil},
			{30 * time.Second, isolated, true, nil},
			{31 * time.Second, isolationInput{VMs: ready.VMs}, false, nil},
		}},
		{"no master could restart the VMs", config.IsolationPowerOff, []step{
			{0, with(func(in *isolationInput) { in.OthersHaveMaster = false }), false, nil}, {time.Hour, with(func(in *isolationInput) { in.OthersHaveMaster = false }), false, nil},
		}},
		{"the master goes away in the middle", config.IsolationPowerOff, []step{
			{0, ready, false, nil},
			{30 * time.Second, ready, true, forced},
			{40 * time.Second, with(func(in *isolationInput) { in.OthersHaveMaster = false }), true, nil},
			{41 * time.Second, ready, true, forced},
		}},
		{"a VM that is to be left running, where others are not", config.IsolationPowerOff, []step{
			{0, isolated, false, nil},
			{30 * time.Second, with(func(in *isolationInput) {
				in.VMs, in.Policies = []haven.VMID{vm1, vm2}, map[haven.VMID]config.IsolationAction{vm2: config.IsolationLeave}
			}), true, forced},
		}},
		{"a VM that is to be stopped, where others are not", config.IsolationLeave, []step{
			{0, onlyVM1Stops, false, nil},
			{30 * time.Second, onlyVM1Stops, true, forced},
			{31 * time.Second, with(func(in *isolationInput) { in.VMs = []haven.VMID{vm2} }), true, nil},
		}},
		{"disarmed, or in maintenance, before", config.IsolationPowerOff, []step{
			{0, with(func(in *isolationInput) { in.WhyKeepRunning = "an operator says so" }), false, nil}, {time.Hour, with(func(in *isolationInput) { in.WhyKeepRunning = "an operator says so" }), false, nil},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := &isolationResponse{Action: tt.action, Delay: 30 * time.Second, ShutdownTimeout: 2 * time.Minute}
			for _, l := range tt.steps {
				out := r.Step(l.at, l.in)
				if out.AnnounceStopping != l.announcing || !slices.Equal(out.Stop, l.stop) {
					t.Errorf("at %s: %+v, want announcing %t and %v", l.at, out, l.announcing, l.stop)
				}
			}
		})
	}
}
