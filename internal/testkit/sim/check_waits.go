package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	// unexplainedFor is how long a VM may be down without a hold: the 30 s that recovery allows itself, and the time
	// to notice and to commit.
	unexplainedFor = 35 * time.Second
	waitCheckEvery = time.Second
)

// waitCheck verifies that no VM waits for a start without a hold that explains why (P9). It counts only the time in
// which one master has a majority and no start is in progress, because starts are limited and take turns.
type waitCheck struct {
	c *Cluster

	last  time.Duration
	term  haven.Term
	since map[haven.VMID]waitStart
}

// waitStart records since when a VM has waited in an epoch.
type waitStart struct {
	epoch haven.Epoch
	at    time.Duration
}

func (w *waitCheck) sample() {
	now := w.c.Now()
	if now-w.last < waitCheckEvery {
		return
	}
	w.last = now
	before := w.since
	w.since = map[haven.VMID]waitStart{}
	master := w.c.Master()
	if master == nil {
		return
	}
	state, agent := master.sample(), master.Agent()
	if !state.backed || agent == nil || state.term != w.term {
		w.term = state.term
		return
	}
	var waiting []ledger.VM
	agent.Ledger().View(func(s *ledger.State, _ ledger.Position) { waiting = waitingVMs(s) })
	for _, vm := range waiting {
		if len(w.c.World.RunsOn(vm.ID)) > 0 || w.explains(vm.Hold) {
			continue
		}
		start, known := before[vm.ID]
		if !known || start.epoch != vm.Epoch {
			start = waitStart{vm.Epoch, now}
		}
		if now-start.at > unexplainedFor {
			w.c.check.violate("P9", "%s has waited for a start for %s, and no hold names the cause: %+v", vm.Name, unexplainedFor, vm.Hold)
			continue
		}
		w.since[vm.ID] = start
	}
}

// waitingVMs returns the VMs that should run and have no host. It returns none while a start is in progress.
func waitingVMs(s *ledger.State) (waiting []ledger.VM) {
	for _, id := range s.VMIDs() {
		switch vm := s.VMs[id]; {
		case vm.Unprotected: // Haven never starts it.
		case vm.Phase == ledger.PhaseOrdered && vm.Hold.Reason == "":
			return nil
		case vm.Phase == ledger.PhaseFreed && vm.Desired == ledger.DesiredRunning:
			waiting = append(waiting, *vm)
		}
	}
	return waiting
}

// explains reports whether a hold says why a VM waits. A wait for missing evidence must name a host.
func (w *waitCheck) explains(hold haven.Hold) bool {
	if hold.Reason != haven.HoldMaybeElsewhere {
		return hold.Reason != ""
	}
	return slices.ContainsFunc(w.c.hosts, func(h *Host) bool { return strings.Contains(hold.Detail, string(h.ID)) })
}
