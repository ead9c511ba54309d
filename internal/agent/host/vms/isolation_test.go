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

// moment is one look of the response, and what was made of it.
type moment struct {
	at  time.Duration
	in  isolationInput
	out isolationOutput
}

// allowed is the dumb check: it reads the whole history backwards and knows no
// state. It says why a stop at the last moment is not allowed.
func allowed(action config.IsolationAction, delay, shutdown time.Duration, history []moment) error {
	now := history[len(history)-1]
	if len(now.out.Stop) == 0 && !now.out.AnnounceStopping {
		return nil
	}
	wants := func(m moment, id haven.VMID) config.IsolationAction {
		if own := m.in.Policies[id]; own != "" {
			return own
		}
		return action
	}
	acts := action != config.IsolationLeave
	for _, m := range history {
		acts = acts || m.in.HasStoppedVMs
		for _, id := range m.in.VMs {
			acts = acts || wants(m, id) != config.IsolationLeave
		}
	}
	if !acts {
		return fmt.Errorf("it acts, and is to leave everything running")
	}
	if !now.in.Isolated {
		return fmt.Errorf("it acts, and is not isolated")
	}
	// At some moment since it was isolated last without a break, both had lasted
	// for the delay.
	from := len(history) - 1
	for from > 0 && history[from-1].in.Isolated {
		from--
	}
	long := false
	for i := from; i < len(history); i++ {
		for k := i; k < len(history) && history[k].in.OthersHaveMaster; k++ {
			if history[k].at-history[i].at >= delay && history[k].in.WhyKeepRunning == "" {
				long = true
			}
		}
	}
	if !long {
		return fmt.Errorf("it acts, and was not isolated and backed for %s", delay)
	}
	if len(now.out.Stop) > 0 && (!now.in.Announced || !now.in.OthersHaveMaster) {
		return fmt.Errorf("it stops VMs, and its word has not landed, or nobody could start them")
	}
	for _, s := range now.out.Stop {
		if !slices.Contains(now.in.VMs, s.VM) {
			return fmt.Errorf("it stops %s, which is not protected here", s.VM)
		}
		switch own := wants(now, s.VM); {
		case own == config.IsolationLeave:
			return fmt.Errorf("it stops %s, which is to be left running", s.VM)
		case s.Graceful && own == config.IsolationPowerOff:
			return fmt.Errorf("it asks %s, and is to end it at once", s.VM)
		case s.Graceful || own == config.IsolationPowerOff:
			continue
		}
		asked := false
		for _, m := range history[from:] {
			asked = asked || now.at-m.at >= shutdown && slices.Contains(m.out.Stop, vmStop{VM: s.VM, Graceful: true})
		}
		if !asked {
			return fmt.Errorf("it ends %s at once, which was not given %s to shut down", s.VM, shutdown)
		}
	}
	return nil
}

// P4: over random histories nothing is stopped without the right to; with leave
// nothing ever is.
func TestIsolationResponseAgainstTheDumbCheck(t *testing.T) {
	stops := 0
	property.Check(t, func(t *rapid.T) {
		action := rapid.SampledFrom([]config.IsolationAction{config.IsolationLeave, config.IsolationShutdown, config.IsolationPowerOff}).Draw(t, "action")
		r := &isolationResponse{Action: action, Delay: 10 * time.Second, ShutdownTimeout: 20 * time.Second}
		// Small numbers are drawn more often than large ones.
		mostly := func(what string) bool { return rapid.IntRange(0, 79).Draw(t, what) < 79 }
		var history []moment
		policies := map[haven.VMID]config.IsolationAction{
			vm2: rapid.SampledFrom([]config.IsolationAction{"", config.IsolationLeave, config.IsolationShutdown, config.IsolationPowerOff}).Draw(t, "policy"),
		}
		at := time.Duration(0)
		for range rapid.IntRange(20, 80).Draw(t, "moments") {
			at += time.Duration(rapid.IntRange(100, 6000).Draw(t, "pause")) * time.Millisecond
			in := isolationInput{Isolated: mostly("isolated"), OthersHaveMaster: mostly("backed"), Announced: mostly("landed"), Policies: policies, HasStoppedVMs: !mostly("stopped")}
			if !mostly("armed") {
				in.WhyKeepRunning = "an operator says so"
			}
			for _, id := range []haven.VMID{vm1, vm2} {
				if rapid.Bool().Draw(t, "there") {
					in.VMs = append(in.VMs, id)
				}
			}
			out := r.Step(at, in)
			history = append(history, moment{at, in, out})
			stops += len(out.Stop)
			if err := allowed(action, r.Delay, r.ShutdownTimeout, history); err != nil {
				t.Fatalf("P4: %v at %s: %+v", err, at, out)
			}
		}
	}, func(lacks property.Lacks) {
		if stops < 20 {
			lacks("only %d stops: the check proves little", stops)
		}
	})
}

// An agent that restarts after it stopped the only VM whose policy says so goes on
// saying it: the VM would stay down until the host is back.
func TestStoppedBeforeTheAgentRestarted(t *testing.T) {
	for _, stopped := range []bool{true, false} {
		r := &isolationResponse{Action: config.IsolationLeave, Delay: 10 * time.Second}
		in := isolationInput{Isolated: true, OthersHaveMaster: true, Announced: true, HasStoppedVMs: stopped}
		r.Step(0, in)
		if out := r.Step(10*time.Second, in); out.AnnounceStopping != stopped || len(out.Stop) > 0 {
			t.Errorf("stopped %t: %+v", stopped, out)
		}
	}
}

func TestIsolationResponse(t *testing.T) {
	all := isolationInput{Isolated: true, OthersHaveMaster: true, Announced: true, VMs: []haven.VMID{vm1}}
	with := func(change func(in *isolationInput)) isolationInput {
		in := all
		change(&in)
		return in
	}
	isolated := with(func(in *isolationInput) { in.Announced = false })
	alone := with(func(in *isolationInput) {
		in.VMs, in.Policies = []haven.VMID{vm1, vm2}, map[haven.VMID]config.IsolationAction{vm1: config.IsolationPowerOff}
	})
	type look struct {
		at        time.Duration
		in        isolationInput
		releasing bool
		stop      []vmStop
	}
	hard, soft := []vmStop{{VM: vm1, Graceful: false}}, []vmStop{{VM: vm1, Graceful: true}}
	tests := []struct {
		name   string
		action config.IsolationAction
		looks  []look
	}{
		{"leave", config.IsolationLeave, []look{{0, all, false, nil}, {time.Hour, all, false, nil}}},
		{"no action at all", "", []look{{0, all, false, nil}, {time.Hour, all, false, nil}}},
		{"power-off: the word first, then the VM, again until it is gone", config.IsolationPowerOff, []look{
			{0, isolated, false, nil},
			{29 * time.Second, isolated, false, nil},
			{30 * time.Second, isolated, true, nil},
			{31 * time.Second, all, true, hard},
			{32 * time.Second, all, true, nil},
			{37 * time.Second, all, true, hard},
			{38 * time.Second, with(func(in *isolationInput) { in.VMs = nil }), true, nil},
		}},
		{"shutdown: asked, and ended when that does not help", config.IsolationShutdown, []look{
			{0, isolated, false, nil},
			{30 * time.Second, isolated, true, nil},
			{31 * time.Second, all, true, soft},
			{90 * time.Second, all, true, soft},
			{152 * time.Second, all, true, hard},
		}},
		{"the network comes back before the delay", config.IsolationPowerOff, []look{
			{0, isolated, false, nil},
			{29 * time.Second, isolationInput{OthersHaveMaster: true}, false, nil},
			{30 * time.Second, all, false, nil},
			{59 * time.Second, all, false, nil},
			{60 * time.Second, all, true, hard},
		}},
		{"it comes back when the word is out, and nothing was stopped", config.IsolationPowerOff, []look{
			{0, isolated, false, nil},
			{30 * time.Second, isolated, true, nil},
			{31 * time.Second, isolationInput{VMs: all.VMs}, false, nil},
		}},
		{"nobody could start them", config.IsolationPowerOff, []look{
			{0, with(func(in *isolationInput) { in.OthersHaveMaster = false }), false, nil}, {time.Hour, with(func(in *isolationInput) { in.OthersHaveMaster = false }), false, nil},
		}},
		{"the master goes away in the middle", config.IsolationPowerOff, []look{
			{0, all, false, nil},
			{30 * time.Second, all, true, hard},
			{40 * time.Second, with(func(in *isolationInput) { in.OthersHaveMaster = false }), true, nil},
			{41 * time.Second, all, true, hard},
		}},
		{"a VM that is to be left running, where others are not", config.IsolationPowerOff, []look{
			{0, isolated, false, nil},
			{30 * time.Second, with(func(in *isolationInput) {
				in.VMs, in.Policies = []haven.VMID{vm1, vm2}, map[haven.VMID]config.IsolationAction{vm2: config.IsolationLeave}
			}), true, hard},
		}},
		{"a VM that is to be stopped, where others are not", config.IsolationLeave, []look{
			{0, alone, false, nil},
			{30 * time.Second, alone, true, hard},
			{31 * time.Second, with(func(in *isolationInput) { in.VMs = []haven.VMID{vm2} }), true, nil},
		}},
		{"disarmed, or in maintenance, before", config.IsolationPowerOff, []look{
			{0, with(func(in *isolationInput) { in.WhyKeepRunning = "an operator says so" }), false, nil}, {time.Hour, with(func(in *isolationInput) { in.WhyKeepRunning = "an operator says so" }), false, nil},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := &isolationResponse{Action: tt.action, Delay: 30 * time.Second, ShutdownTimeout: 2 * time.Minute}
			for _, l := range tt.looks {
				out := r.Step(l.at, l.in)
				if out.AnnounceStopping != l.releasing || !slices.Equal(out.Stop, l.stop) {
					t.Errorf("at %s: %+v, want releasing %t and %v", l.at, out, l.releasing, l.stop)
				}
			}
		})
	}
}
