package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// shutdownHandler shuts guests down for planned work on their host, and holds those that went
// down with it.
type shutdownHandler struct {
	*stepContext
	inventories *inventoryCache
	migrations  *migrator

	leavingSince map[haven.HostID]time.Time // since when a host has been shutting down
	requests     map[haven.VMID]*shutdownRequest
}

func newShutdownHandler(sc *stepContext, inventories *inventoryCache, migrations *migrator) *shutdownHandler {
	return &shutdownHandler{
		stepContext:  sc,
		inventories:  inventories,
		migrations:   migrations,
		leavingSince: map[haven.HostID]time.Time{},
		requests:     map[haven.VMID]*shutdownRequest{},
	}
}

// ShutdownPolicy selects what happens to the VMs of a host that shuts down.
type ShutdownPolicy string

// The policies. The default is ShutdownFreeze.
const (
	ShutdownFreeze   ShutdownPolicy = "freeze"   // they go down with it, and are started again when it is back
	ShutdownFailover ShutdownPolicy = "failover" // their guests shut down, and they are started elsewhere
	ShutdownMigrate  ShutdownPolicy = "migrate"  // they migrate live; those that cannot are restarted elsewhere
)

// ShutDown asks a host to shut a guest down for planned work. Done.Gone reports whether the VM has stopped.
type ShutDown struct {
	Host  haven.HostID
	Boot  haven.BootID
	VM    haven.VMID
	Epoch haven.Epoch
	Force bool // destroy the VM, because the guest's timeout has passed
	// Resume allows the host to resume a paused guest, which cannot shut down otherwise.
	Resume bool
}

// Key allows one request per host and VM at a time.
func (a ShutDown) Key() string { return "shut-down/" + string(a.Host) + "/" + string(a.VM) }

// movePatience is how long a VM on a host that shuts down may wait for a migration to
// become possible, before it is failed over.
const movePatience = 20 * time.Second

// mustShutDown reports whether a VM's guest is to shut down for planned work on its host, and
// whether it is destroyed if it does not.
func (sh *shutdownHandler) mustShutDown(s *ledger.State, vm *ledger.VM) (yes, force bool) {
	h, view := s.Hosts[vm.Owner], sh.in.Hosts[vm.Owner]
	if !vm.Runs() || vm.InAnyMigration() || h == nil || !s.IsLiveBoot(vm.Owner, vm.OwnerBoot) {
		return false, false
	}
	if s.Shutdown.Active() {
		return sh.stopsGuests(s.Shutdown) && !vm.Unprotected && s.Shutdown.Boots[h.ID] == h.Boot, false
	}
	if s.MaintenanceOf(h, vm) == ledger.MaintenanceShutdown {
		// A later request to migrate takes precedence: the guest may be ignoring the shutdown.
		return vm.MoveRequest == nil || !vm.MoveRequest.At.After(h.Maintenance.At), false
	}
	hostShutsDown := view.Connected && view.Leave == haven.LeaveShutdown
	mayRestartElsewhere := s.Disarm == nil && !vm.Unprotected
	if !hostShutsDown || !mayRestartElsewhere || len(vm.Obstacles()) > 0 {
		return false, false
	}
	switch sh.cfg.Hosts[h.ID].OnShutdown {
	case ShutdownFailover:
		return true, true
	case ShutdownMigrate:
		// The ledger's record of a wait may be outdated. A VM that only waits for a migration slot is not stuck.
		want, _ := sh.migrations.requestFor(s, vm)
		stuck := sh.migrations.recentlyBlocked(vm.ID) || sh.migrations.attemptsExhausted(vm, want.MigrationRequest) || slices.Contains(view.StoppedByHaven, vm.ID)
		return stuck && sh.now.Sub(sh.leavingSince[h.ID]) > movePatience, true
	case ShutdownFreeze:
	}
	return false, false
}

// shutDownAll repeatedly asks guests to shut down until their VMs are gone.
func (sh *shutdownHandler) shutDownAll(s *ledger.State) {
	for id := range s.Hosts {
		trackSince(sh.leavingSince, id, sh.in.Hosts[id].Leave == haven.LeaveShutdown, sh.now)
	}
	if !sh.anyHostDrains(s) { // Then mustShutDown is false for every VM.
		maps.DeleteFunc(sh.requests, func(_ haven.VMID, asked *shutdownRequest) bool { return sh.reportedSince(asked) })
		return
	}
	needed, notDue := sh.dependencies(s), sh.notDue(s)
	for _, id := range sh.vmIDs {
		vm := s.VMs[id]
		yes, force := sh.mustShutDown(s, vm)
		asked := sh.requests[id]
		awaitsTurn := notDue[id] && !slices.Contains(sh.in.Hosts[vm.Owner].StoppedByHaven, id)
		if !yes || awaitsTurn || !sh.in.Hosts[vm.Owner].Connected || sh.migrations.beginsNow(id) {
			if asked != nil && sh.reportedSince(asked) {
				delete(sh.requests, id)
			}
			continue
		}
		if asked == nil {
			asked = &shutdownRequest{first: sh.now}
			sh.requests[id] = asked
		}
		if left := sh.cfg.ShutdownTimeout/2 - sh.now.Sub(asked.first); needed[id] && left > 0 && !s.Shutdown.Active() {
			sh.wake(left)
			continue
		}
		every := stopEvery
		if sh.in.Hosts[vm.Owner].CurrentInventory().Has(id) == haven.No {
			every = queryEvery // The VM has stopped already, and only the agent's confirmation is missing.
		}
		if left := every - sh.now.Sub(asked.last); !asked.last.IsZero() && left > 0 {
			sh.wake(left)
			continue
		}
		overdue := sh.guestsOverdue(s) || (force && sh.now.Sub(asked.first) >= sh.cfg.ShutdownTimeout)
		if sh.begin(ShutDown{Host: vm.Owner, Boot: vm.OwnerBoot, VM: id, Epoch: vm.Epoch, Force: overdue, Resume: !overdue && sh.mayResume(s, vm)}) {
			asked.last = sh.now
		}
	}
	for id := range sh.requests {
		if s.VMs[id] == nil {
			delete(sh.requests, id)
		}
	}
}

// mayResume reports whether a VM is paused and can safely run again. An operator may have paused it
// because another copy or another VM writes to its disks (P1).
func (sh *shutdownHandler) mayResume(s *ledger.State, vm *ledger.VM) bool {
	info, _ := sh.in.Hosts[vm.Owner].CurrentInventory().Find(vm.ID)
	if info.StateClass() != haven.ClassPaused {
		return false
	}
	return sh.inventories.findOtherCopy(s, vm, vm.Owner).host == "" && vm.Hold.Reason != haven.HoldRunsTwice
}

// anyHostDrains reports whether any host has planned work for which guests may have to shut down.
func (sh *shutdownHandler) anyHostDrains(s *ledger.State) bool {
	for id, h := range s.Hosts {
		maintenanceStopsVMs := h.Maintenance != nil && h.Maintenance.VMs == ledger.MaintenanceShutdown
		if maintenanceStopsVMs || s.Rollout.OwnsMaintenanceOf(h) || sh.in.Hosts[id].Leave == haven.LeaveShutdown {
			return true
		}
	}
	return s.Shutdown.Active()
}

// dependencies returns the VMs that must shut down later, because another VM on the same host names them in
// start_after and has yet to shut down. A guest that ignores the request must not keep the others up, so
// shutDownAll keeps this order for only half of the timeout.
func (sh *shutdownHandler) dependencies(s *ledger.State) map[haven.VMID]bool {
	going := map[haven.HostID][]vmrestart.WaveVM{}
	for id, vm := range s.VMs {
		if yes, _ := sh.mustShutDown(s, vm); yes && sh.in.Hosts[vm.Owner].LastInventory().Has(id) != haven.No {
			going[vm.Owner] = append(going[vm.Owner], vmrestart.WaveVM{ID: id, Name: vm.Name, After: s.PolicyOf(vm).StartAfter, Phase: vmrestart.WaveQueued})
		}
	}
	all := map[haven.VMID]bool{}
	for _, vms := range going {
		for id := range vmrestart.Awaited(vms) {
			all[id] = true
		}
	}
	return all
}

// shutdownRequest records when a guest was first and last asked to shut down.
type shutdownRequest struct{ first, last time.Time }

// reportedSince reports whether the host has had time to report since the last request.
func (sh *shutdownHandler) reportedSince(asked *shutdownRequest) bool {
	return sh.now.Sub(asked.last) > sh.cfg.AbsenceAge
}

// shutdownRequested reports whether a guest may be shutting down at Haven's request.
func (sh *shutdownHandler) shutdownRequested(vm *ledger.VM) bool {
	_, inFlight := sh.inFlight[ShutDown{Host: vm.Owner, VM: vm.ID}.Key()]
	asked := sh.requests[vm.ID]
	sent := asked != nil && !asked.last.IsZero()
	return inFlight || sent || slices.Contains(sh.in.Hosts[vm.Owner].StoppedByHaven, vm.ID)
}

// shutDownDone handles the result of a shutdown request. Only proof that the VM is gone frees it
// (P1).
func (sh *shutdownHandler) shutDownDone(s *ledger.State, act ShutDown, d Done) {
	vm := s.VMs[act.VM]
	gone := d.Err == nil && d.Gone == haven.Yes
	if gone && stillOwned(vm, act.Host, act.Epoch) && vm.OwnerBoot == act.Boot {
		sh.free(vm, d.Detail)
	}
}

// free records that a VM has stopped for planned work, and is to start again.
func (sh *shutdownHandler) free(vm *ledger.VM, detail string) {
	sh.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, By: ledger.FreedByShutdown, At: sh.now, Detail: detail})
	sh.notice(Notice{Kind: "vm-released", Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch), Text: vm.Name + " was shut down for planned work on its host"})
	sh.wake(time.Millisecond)
}

// goingDown reports whether a VM ended because Haven asked it to. The answer to that request is
// then awaited, and the end is not attributed to its user.
func (sh *shutdownHandler) goingDown(s *ledger.State, vm *ledger.VM, view HostView) bool {
	yes, _ := sh.mustShutDown(s, vm)
	return yes && slices.Contains(view.StoppedByHaven, vm.ID)
}
