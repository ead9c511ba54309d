package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// StopOrder returns the VMs that are to run, in groups that stop together. It is the reverse of the
// order in which they start: low priorities first, and a VM before those that it starts after.
func StopOrder(s *ledger.State, now time.Time) (groups [][]*ledger.VM) {
	var vms []vmrestart.WaveVM
	for _, vm := range s.VMs {
		if p := s.PolicyOf(vm); vm.Desired == ledger.DesiredRunning && !vm.Unprotected {
			vms = append(vms, vmrestart.WaveVM{ID: vm.ID, Name: vm.Name, Priority: p.Priority, After: p.StartAfter, Phase: vmrestart.WaveQueued, Queued: now})
		}
	}
	turns, waits := vmrestart.Waves(now, vms), map[haven.VMID][]vmrestart.WaveWait{}
	for _, t := range turns {
		waits[t.VM] = t.Waits
	}
	depths := map[haven.VMID]int{}
	var depth func(haven.VMID) int
	depth = func(id haven.VMID) int {
		if depths[id] == 0 {
			depths[id] = 1
			for _, w := range waits[id] {
				depths[id] = max(depth(w.On)+1, depths[id])
			}
		}
		return depths[id]
	}
	type place struct{ rank, depth int }
	at := map[place][]*ledger.VM{}
	for _, t := range turns {
		p := place{t.Priority.Rank(), depth(t.VM)}
		at[p] = append(at[p], s.VMs[t.VM])
	}
	for _, p := range slices.SortedFunc(maps.Keys(at), func(a, b place) int { return cmp.Or(b.rank-a.rank, b.depth-a.depth) }) {
		groups = append(groups, at[p])
	}
	return groups
}

// notDue returns the VMs whose turn to stop in a cluster shutdown has not come yet. Every group gets its turn
// within the first half of GuestTimeout. A guest that ignores the request thus leaves enough time for the most
// important VMs, which stop last.
func (sh *shutdownHandler) notDue(s *ledger.State) map[haven.VMID]bool {
	d := s.Shutdown
	if !d.Active() || d.Phase != ledger.ShutdownStopping {
		return nil
	}
	groups := StopOrder(s, sh.now)
	waiting := map[haven.VMID]bool{}
	busy := false
	for i, group := range groups {
		waits := busy && sh.now.Sub(d.At) < d.GuestTimeout/2*time.Duration(i)/time.Duration(len(groups)-1)
		if !waits {
			busy = false
		}
		for _, vm := range group {
			waiting[vm.ID] = waits
			busy = busy || MayStillRun(s, sh.in, vm)
		}
	}
	return waiting
}

// MayStillRun reports whether a cluster shutdown should wait for a VM to stop.
func MayStillRun(s *ledger.State, in Input, vm *ledger.VM) bool {
	switch verdict := in.Hosts[vm.Owner].Verdict; {
	case !vm.RunsOrStarts() || vm.Unprotected:
		return false
	case !s.IsLiveBoot(vm.Owner, vm.OwnerBoot): // The VM has ended with its host's boot.
		return false
	case verdict.Actionable(), verdict == haven.VerdictShutdown: // Its host has failed or shut down, and will report no stop.
		return false
	}
	return true
}

// stopsGuests reports whether a cluster shutdown still stops VMs, which it does until a minute after GuestTimeout.
// After that, power may have returned, so the VMs of a host that missed the shutdown are left running.
// One that waits for its guests has no such limit, because it forces none off.
func (sh *shutdownHandler) stopsGuests(d *ledger.Shutdown) bool {
	if d.AwaitsGuests() {
		return true
	}
	return d.Phase == ledger.ShutdownStopping && sh.now.Sub(d.At).Abs() < d.GuestTimeout+time.Minute
}

// guestsOverdue reports whether the GuestTimeout of a cluster shutdown has passed.
func (sh *shutdownHandler) guestsOverdue(s *ledger.State) bool {
	d := s.Shutdown
	return d.Active() && !d.WaitForGuests && sh.now.Sub(d.At) >= d.GuestTimeout
}

// stopsWithCluster reports whether a VM's stop counts as part of a cluster shutdown, whoever asked
// for it. A guest may watch the UPS itself, and must still start again when power returns.
func stopsWithCluster(s *ledger.State, vm *ledger.VM) bool {
	return s.Shutdown.GoingDown() && !vm.Unprotected
}
