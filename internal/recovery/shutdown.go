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

// ShutdownPolicy says what becomes of the VMs of a host that shuts down.
type ShutdownPolicy string

// The policies. Without a word it is ShutdownFreeze.
const (
	ShutdownFreeze   ShutdownPolicy = "freeze"   // they go down with it, and are started again when it is back
	ShutdownFailover ShutdownPolicy = "failover" // their guests shut down, and they are started elsewhere
	ShutdownMigrate  ShutdownPolicy = "migrate"  // they are moved, live; those that cannot be are failed over
)

// ShutDown has a VM's guest asked to shut down for planned work on its host. Its
// answer says whether the VM is gone.
type ShutDown struct {
	Host  haven.HostID
	Boot  haven.BootID
	VM    haven.VMID
	Epoch haven.Epoch
	Force bool // the guest had its time
}

// Key of a request to shut down: each VM gets one at a time.
func (a ShutDown) Key() string { return "shut-down/" + string(a.Host) + "/" + string(a.VM) }

// movePatience is how long a VM on a host that shuts down may wait for a migration to
// become possible, before it is failed over.
const movePatience = 20 * time.Second

// emptied says whether a VM's guest is to shut down for planned work on its host,
// and whether the VM is ended when it does not.
func (sh *shutdownHandler) emptied(s *ledger.State, vm *ledger.VM) (yes, force bool) {
	h, view := s.Hosts[vm.Owner], sh.in.Hosts[vm.Owner]
	if vm.Phase != ledger.PhaseOwned || vm.Desired != ledger.DesiredRunning || vm.OnTheMove() || h == nil || !s.Boots(vm.Owner, vm.OwnerBoot) {
		return false, false
	}
	if h.Maintenance.Covers(vm) && h.Maintenance.VMs == ledger.MaintenanceShutdown {
		// Who asks for a move since wants that instead: a guest may not listen.
		return vm.Move == nil || !vm.Move.At.After(h.Maintenance.At), false
	}
	if view.Leave != haven.LeaveShutdown || !view.Connected || s.Disarm != nil || vm.Passenger || len(vm.Obstacles()) > 0 {
		return false, false
	}
	switch sh.cfg.OnShutdown[h.ID] {
	case ShutdownFailover:
		return true, true
	case ShutdownMigrate:
		// The ledger's last word may be old: one that waits for its turn is not stuck.
		want, _ := sh.migrations.errand(s, vm)
		stuck := sh.migrations.recentlyBlocked(vm.ID) || sh.migrations.exhausted(vm, want.Errand) || slices.Contains(view.Released, vm.ID)
		return stuck && sh.now.Sub(sh.leavingSince[h.ID]) > movePatience, true
	case ShutdownFreeze:
	}
	return false, false
}

// shutDownAll asks guests to shut down, again and again, until their VMs are gone.
func (sh *shutdownHandler) shutDownAll(s *ledger.State) {
	for id := range s.Hosts {
		trackSince(sh.leavingSince, id, sh.in.Hosts[id].Leave == haven.LeaveShutdown, sh.now)
	}
	if !sh.anyGoes(s) { // then emptied says so of each VM
		maps.DeleteFunc(sh.requests, func(_ haven.VMID, asked *downSeen) bool { return sh.wasTold(asked) })
		return
	}
	needed := sh.needed(s)
	for _, id := range sh.vmIDs {
		vm := s.VMs[id]
		yes, force := sh.emptied(s, vm)
		asked := sh.requests[id]
		if !yes || !sh.in.Hosts[vm.Owner].Connected || sh.migrations.setsOut(id) {
			if asked != nil && sh.wasTold(asked) {
				delete(sh.requests, id)
			}
			continue
		}
		if asked == nil {
			asked = &downSeen{first: sh.now}
			sh.requests[id] = asked
		}
		if left := sh.cfg.ShutdownTimeout/2 - sh.now.Sub(asked.first); needed[id] && left > 0 {
			sh.wake(left)
			continue
		}
		every := stopEvery
		if sh.in.Hosts[vm.Owner].Inventory.Has(id) == haven.No {
			every = askEvery // only its agent's word is missing
		}
		if left := every - sh.now.Sub(asked.last); !asked.last.IsZero() && left > 0 {
			sh.wake(left)
			continue
		}
		if sh.begin(ShutDown{Host: vm.Owner, Boot: vm.OwnerBoot, VM: id, Epoch: vm.Epoch, Force: force && sh.now.Sub(asked.first) >= sh.cfg.ShutdownTimeout}) {
			asked.last = sh.now
		}
	}
	for id := range sh.requests {
		if s.VMs[id] == nil {
			delete(sh.requests, id)
		}
	}
}

// anyGoes says whether there is planned work on any host for which guests may have to
// shut down.
func (sh *shutdownHandler) anyGoes(s *ledger.State) bool {
	for id, h := range s.Hosts {
		if h.Maintenance != nil && h.Maintenance.VMs == ledger.MaintenanceShutdown || sh.in.Hosts[id].Leave == haven.LeaveShutdown {
			return true
		}
	}
	return false
}

// needed lists the VMs that another one beside them starts after, where both are to shut
// down: that one goes first, so that no guest loses what it works with. A guest that does
// not listen must not keep the others up, so this holds for half of the time that they have.
func (sh *shutdownHandler) needed(s *ledger.State) map[haven.VMID]bool {
	going := map[haven.HostID][]vmrestart.WaveVM{}
	for id, vm := range s.VMs {
		if yes, _ := sh.emptied(s, vm); yes && sh.in.Hosts[vm.Owner].Inventory.Has(id) != haven.No {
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

// downSeen is when a guest was asked to shut down, for the first and the last time.
type downSeen struct{ first, last time.Time }

// wasTold says whether a host has reported since that a guest was asked there.
func (sh *shutdownHandler) wasTold(asked *downSeen) bool {
	return sh.now.Sub(asked.last) > sh.cfg.AbsenceAge
}

// askedDown says whether a VM's guest may be on its way down because Haven asked it to.
func (sh *shutdownHandler) askedDown(vm *ledger.VM) bool {
	_, flies := sh.inFlight[ShutDown{Host: vm.Owner, VM: vm.ID}.Key()]
	asked := sh.requests[vm.ID]
	return flies || asked != nil && !asked.last.IsZero() || slices.Contains(sh.in.Hosts[vm.Owner].Released, vm.ID)
}

// wentDown takes in what became of a request to shut down. Only the proof that the
// VM is gone frees it (P1).
func (sh *shutdownHandler) wentDown(s *ledger.State, act ShutDown, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil || d.Err != nil || d.Gone != haven.Yes || vm.Phase != ledger.PhaseOwned || vm.Epoch != act.Epoch || vm.Owner != act.Host || vm.OwnerBoot != act.Boot {
		return
	}
	sh.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: act.Host, Boot: act.Boot, By: ledger.FreedByShutdown, At: sh.now, Detail: d.Detail})
	sh.notice(Notice{Kind: "vm-released", Host: act.Host, VM: vm.ID, About: fmt.Sprint(vm.Epoch), Text: vm.Name + " was shut down for planned work on its host"})
	sh.wake(time.Millisecond)
}

// goingDown says whether the end of a VM is what its guest was asked for: then the
// answer to that is waited for, and nobody calls it its user's wish.
func (sh *shutdownHandler) goingDown(s *ledger.State, vm *ledger.VM, view HostView) bool {
	yes, _ := sh.emptied(s, vm)
	return yes && slices.Contains(view.Released, vm.ID)
}

// shutOff records that a host which shut down is off. That is no trouble, and its VMs
// stay with it; but nobody has to wait for its word about the VMs of others. Only when it
// took VMs along that were to be started elsewhere it is treated as any dead host.
func (ih *incidentHandler) shutOff(s *ledger.State, h *ledger.Host, view HostView) {
	if view.Verdict != haven.VerdictShutdown || !view.Off || view.Connected || h.ProvedDead() {
		return
	}
	if n := ih.tookAlong(s, h); n > 0 {
		ih.proveShutOff(s, h, view, n)
		return
	}
	if h.Over() {
		return
	}
	ih.propose(ledger.ProveOff{Proof: haven.Proof{
		Kind: haven.ProofPowerOff, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now,
		Detail: "it shut down, and its BMC says that it is off", Evidence: view.Evidence,
	}})
}

// tookAlong counts the VMs of a host that shut down which were to be started elsewhere, and
// that nobody has said to be gone.
func (ih *incidentHandler) tookAlong(s *ledger.State, h *ledger.Host) int {
	n := 0
	for _, vm := range s.VMs {
		if vm.Owner == h.ID && ih.shutdowns.leftBehind(s, vm) {
			n++
		}
	}
	return n
}

// leftBehind says whether a VM went down with a host that was to let it go first.
func (sh *shutdownHandler) leftBehind(s *ledger.State, vm *ledger.VM) bool {
	h, view := s.Hosts[vm.Owner], sh.in.Hosts[vm.Owner]
	return view.Verdict == haven.VerdictShutdown && !view.Connected && sh.failsOver(s, h) && vm.Phase != ledger.PhaseFreed &&
		vm.OwnerBoot == h.Boot && vm.Desired == ledger.DesiredRunning && len(vm.Obstacles()) == 0 && s.PolicyOf(vm).Priority != haven.PriorityOff
}

// failsOver says whether the VMs of a host are to be started elsewhere when it shuts down;
// see emptied.
func (sh *shutdownHandler) failsOver(s *ledger.State, h *ledger.Host) bool {
	policy := sh.cfg.OnShutdown[h.ID]
	stay := h.Maintenance != nil && h.Maintenance.VMs == ledger.MaintenanceShutdown
	return s.Disarm == nil && !stay && (policy == ShutdownFailover || policy == ShutdownMigrate)
}

// proveShutOff frees the VMs of a host that shut down, by its BMC's proof that it is off.
func (ih *incidentHandler) proveShutOff(s *ledger.State, h *ledger.Host, view HostView, vms int) {
	in := s.Incidents[h.Incident]
	why := fmt.Sprintf("it shut down with %d VMs that were to be started elsewhere, and its BMC says that it is off", vms)
	if in == nil {
		in = &ledger.Incident{ID: ih.incidentID(s, h), Host: h.ID, Boot: h.Boot}
		ih.propose(ledger.OpenIncident{ID: in.ID, Host: h.ID, Boot: h.Boot, Verdict: view.Verdict, Entry: ih.entry(view.Evidence, "%s", why)})
	}
	ih.propose(ledger.ProveDead{
		ID:    in.ID,
		Proof: haven.Proof{Kind: haven.ProofPowerOff, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now, Detail: why, Evidence: view.Evidence},
		Entry: ih.entry(view.Evidence, "proved off: %s", why),
	})
	ih.notice(Notice{Kind: "host-proved-dead", Host: h.ID, Incident: in.ID, Text: why})
	ih.wake(time.Millisecond)
}

// offPatience is how long a host may take to go off, and its BMC to say so, once its guests
// had their time.
const offPatience = time.Minute

// holdLeftBehind says that a VM waits for the proof that its host, which shut down, is off.
func (sh *shutdownHandler) holdLeftBehind(s *ledger.State, vm *ledger.VM) {
	if !sh.leftBehind(s, vm) {
		sh.holdAway(s, vm)
		return
	}
	since := sh.leavingSince[vm.Owner]
	if left := sh.cfg.ShutdownTimeout + offPatience - sh.now.Sub(since); since.IsZero() || left > 0 {
		sh.wake(max(left, time.Millisecond))
		return
	}
	sh.holdVM(vm, haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: "it was to be started elsewhere when its host shut down" + sh.inventories.ifShut([]haven.HostID{vm.Owner})})
}

// awayPatience is how long a host that shut down may stay away before its VMs, which wait for
// it, are said to be down. A server with much memory takes minutes to boot.
const awayPatience = 15 * time.Minute

// holdAway says that a VM waits for its host, which shut down in good order and does not come
// back: it may hang in its firmware, and nobody would hear of it.
func (sh *shutdownHandler) holdAway(s *ledger.State, vm *ledger.VM) {
	h, since := s.Hosts[vm.Owner], sh.leavingSince[vm.Owner]
	if vm.Desired != ledger.DesiredRunning || sh.in.Hosts[h.ID].Verdict != haven.VerdictShutdown || h.Maintenance != nil || since.IsZero() ||
		s.PolicyOf(vm).Priority == haven.PriorityOff {
		return
	}
	if left := awayPatience - sh.now.Sub(since); left > 0 {
		sh.wake(left)
		return
	}
	what := sh.inventories.ifShut([]haven.HostID{h.ID})
	if h.Over() {
		what = fmt.Sprintf("; %[1]s is off: power it on, or have its VMs started elsewhere: haven fence confirm %[1]s --force --reason \"how you know\" --by NAME", h.ID)
	}
	sh.holdVM(vm, haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: "it went down with its host and waits for it, as response.shutdown says" + what})
}

// homePatience is how long VMs wait for the host with which they went down, when it has
// booted and does not take VMs yet.
const homePatience = 5 * time.Second

// homeComes says whether a VM waits for the host with which it went down. An agent takes
// VMs only when it was told that it is registered, a moment after that freed them.
func (rs *restarter) homeComes(s *ledger.State, vm *ledger.VM) bool {
	h, view := s.Hosts[vm.Freed.Host], rs.in.Hosts[vm.Freed.Host]
	left := homePatience - rs.now.Sub(rs.inventories.phaseSince(vm.ID))
	if vm.Freed.By != ledger.FreedByReboot || left <= 0 || refuses(s, h, view) == "" || h.Maintenance != nil || h.Fenced != nil || view.Quarantine != "" {
		return false
	}
	rs.wake(left)
	return true
}

// ifShut says what an operator can do about the first of some silent hosts that shut
// down, and that no device proves off.
func (ic *inventoryCache) ifShut(silent []haven.HostID) string {
	for _, id := range silent {
		if ic.in.Hosts[id].Verdict == haven.VerdictShutdown {
			return fmt.Sprintf("; %s shut down, and no device proves that it is off; if it is, say so, and its own VMs start elsewhere too: haven fence confirm %s --force --reason \"how you know\" --by NAME", id, id)
		}
	}
	return ""
}
