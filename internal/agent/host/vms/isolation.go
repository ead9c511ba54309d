package vms

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

// isolationInput is the input of one step of the isolation response.
type isolationInput struct {
	// Isolated is set if this host reaches no other host. Backed is set if the others' heartbeats
	// show a master that can restart its VMs.
	Isolated, Backed bool
	// Announced is set once this host has read back, from a store, its heartbeat announcing that it
	// stops its VMs.
	Announced bool
	// LeaveRunning is why no VM may be stopped, as far as this host knows: recovery is disarmed, or
	// the host is in maintenance. It only blocks a response that has not begun.
	LeaveRunning string
	// VMs are the protected VMs that this host owns and runs.
	VMs []haven.VMID
	// Policies are per-VM overrides of the host's action.
	Policies map[haven.VMID]config.IsolationAction
	// Stopped is set if a response stopped VMs here, possibly in an earlier run of the agent. The
	// heartbeat must announce that until a master has seen it.
	Stopped bool
}

// isolationOutput is the result of one step.
type isolationOutput struct {
	Releasing bool // announce in the heartbeat that this host stops its VMs
	Stop      []vmStop
}

// vmStop is one VM to be stopped.
type vmStop struct {
	VM       haven.VMID
	Graceful bool
}

// isolationResponse decides when an isolated host stops its own VMs. It does no I/O. The action
// "leave", or an empty one, never stops anything (P4).
type isolationResponse struct {
	Action          config.IsolationAction
	Delay, Shutdown time.Duration

	since time.Duration // since when the host has been isolated while the other hosts have a master
	both  bool
	begun bool
	first map[haven.VMID]time.Duration // when each VM was first asked to stop
	last  map[haven.VMID]time.Duration
}

// stopRetryInterval is how often a VM that has not stopped is asked again.
const stopRetryInterval = 5 * time.Second

// Step advances the response to now, and returns what to do.
func (r *isolationResponse) Step(now time.Duration, in isolationInput) isolationOutput {
	if !in.Isolated || !r.begun && (in.LeaveRunning != "" || !r.hasWork(in)) {
		r.both, r.begun, r.first, r.last = false, false, nil, nil
		return isolationOutput{}
	}
	switch {
	case !in.Backed:
		r.both = false
	case !r.both:
		r.both, r.since = true, now
	}
	if !r.begun {
		if !r.both || now-r.since < r.Delay {
			return isolationOutput{}
		}
		r.begun, r.first, r.last = true, map[haven.VMID]time.Duration{}, map[haven.VMID]time.Duration{}
	}
	// Keep announcing the response, but stop no more VMs while nobody could restart them.
	out := isolationOutput{Releasing: true}
	if !in.Announced || !in.Backed {
		return out
	}
	for _, id := range in.VMs {
		action := r.actionFor(in, id)
		if !stopsVM(action) {
			continue
		}
		if last, asked := r.last[id]; asked && now-last < stopRetryInterval {
			continue
		}
		if _, asked := r.first[id]; !asked {
			r.first[id] = now
		}
		r.last[id] = now
		out.Stop = append(out.Stop, vmStop{id, action == config.IsolationShutdown && now-r.first[id] < r.Shutdown})
	}
	return out
}

func stopsVM(action config.IsolationAction) bool {
	return action == config.IsolationShutdown || action == config.IsolationPowerOff
}

// actionFor returns the action for a VM. Its own policy overrides the host's.
func (r *isolationResponse) actionFor(in isolationInput, id haven.VMID) config.IsolationAction {
	return cmp.Or(in.Policies[id], r.Action)
}

// hasWork reports whether the response could stop a VM, or has earlier stops to announce.
func (r *isolationResponse) hasWork(in isolationInput) bool {
	return stopsVM(r.Action) || in.Stopped || slices.ContainsFunc(in.VMs, func(id haven.VMID) bool { return stopsVM(in.Policies[id]) })
}
