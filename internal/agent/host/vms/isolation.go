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
	// Isolated is set if this host reaches no other host. OthersHaveMaster is set if the others' heartbeats
	// show a master that can restart its VMs.
	Isolated, OthersHaveMaster bool
	// Announced is set once this host has read back, from a store, its heartbeat announcing that it
	// stops its VMs.
	Announced bool
	// WhyKeepRunning is why no VM may be stopped, as far as this host knows: recovery is disarmed, or
	// the host is in maintenance. It only blocks a response that has not begun.
	WhyKeepRunning string
	// VMs are the protected VMs that this host owns and runs.
	VMs []haven.VMID
	// Policies are per-VM overrides of the host's action.
	Policies map[haven.VMID]config.IsolationAction
	// HasStoppedVMs is set if a response stopped VMs here, possibly in an earlier run of the agent. The
	// heartbeat must announce that until a master has seen it.
	HasStoppedVMs bool
}

// isolationOutput is the result of one step.
type isolationOutput struct {
	AnnounceStopping bool // announce in the heartbeat that this host stops its VMs
	Stop             []vmStop
}

// vmStop is one VM to be stopped.
type vmStop struct {
	VM       haven.VMID
	Graceful bool
}

// isolationResponse decides when an isolated host stops its own VMs. It does no I/O. The action
// "leave", or an empty one, never stops anything (P4).
type isolationResponse struct {
	Action                 config.IsolationAction
	Delay, ShutdownTimeout time.Duration

	delayStart       time.Duration // since when the host has been isolated while the other hosts have a master
	delayRunning     bool
	begun            bool
	firstStopRequest map[haven.VMID]time.Duration // when each VM was first asked to stop
	lastStopRequest  map[haven.VMID]time.Duration
}

// stopRetryInterval is how often a VM that has not stopped is asked again.
const stopRetryInterval = 5 * time.Second

// Step advances the response to now, and returns what to do.
func (r *isolationResponse) Step(now time.Duration, in isolationInput) isolationOutput {
	if !in.Isolated || (!r.begun && (in.WhyKeepRunning != "" || !r.hasWork(in))) {
		r.delayRunning, r.begun, r.firstStopRequest, r.lastStopRequest = false, false, nil, nil
		return isolationOutput{}
	}
	switch {
	case !in.OthersHaveMaster:
		r.delayRunning = false
	case !r.delayRunning:
		r.delayRunning, r.delayStart = true, now
	}
	if !r.begun {
		if !r.delayRunning || now-r.delayStart < r.Delay {
			return isolationOutput{}
		}
		r.begun, r.firstStopRequest, r.lastStopRequest = true, map[haven.VMID]time.Duration{}, map[haven.VMID]time.Duration{}
	}
	// Keep announcing the response, but stop no more VMs while nobody could restart them.
	out := isolationOutput{AnnounceStopping: true}
	if !in.Announced || !in.OthersHaveMaster {
		return out
	}
	for _, id := range in.VMs {
		action := r.actionFor(in, id)
		if !stopsVM(action) {
			continue
		}
		if last, asked := r.lastStopRequest[id]; asked && now-last < stopRetryInterval {
			continue
		}
		if _, asked := r.firstStopRequest[id]; !asked {
			r.firstStopRequest[id] = now
		}
		r.lastStopRequest[id] = now
		out.Stop = append(out.Stop, vmStop{id, action == config.IsolationShutdown && now-r.firstStopRequest[id] < r.ShutdownTimeout})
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
	return stopsVM(r.Action) || in.HasStoppedVMs || slices.ContainsFunc(in.VMs, func(id haven.VMID) bool { return stopsVM(in.Policies[id]) })
}
