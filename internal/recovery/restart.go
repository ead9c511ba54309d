package recovery

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/vmrestart"
)

// restarter starts freed VMs, which are VMs that no host owns any more, for example after their host was confirmed
// off. It chooses a host for each, commits an order, and follows the order to its end. Only Machine calls it, and
// the other parts see its work in the ledger and in the step's commands. Another way to restart VMs can therefore
// take its place.
type restarter struct {
	*stepContext
	inventories *inventoryCache
	revisions   *reviser
	locations   *vmLocator
	placement   *placer
	migrations  *migrator
	disks       *diskGuard
	// plan is vmrestart.Plan, except in a forecast.
	plan func([]vmrestart.PlanVM, []vmrestart.PlanHost, vmrestart.PlanLimits) []vmrestart.Placement

	lastSent     map[haven.OrderID]time.Time
	seenRunning  map[haven.VMID]runningSince
	failedStarts map[haven.VMID]vmrestart.Placement // of the current step; see planFailedStarts
}

func newRestarter(
	sc *stepContext, inventories *inventoryCache, revisions *reviser, locations *vmLocator,
	placement *placer, migrations *migrator,
) *restarter {
	return &restarter{
		stepContext: sc,
		inventories: inventories,
		revisions:   revisions,
		locations:   locations,
		placement:   placement,
		migrations:  migrations,
		plan:        vmrestart.Plan,
		lastSent:    map[haven.OrderID]time.Time{},
		seenRunning: map[haven.VMID]runningSince{},
	}
}

// queued is a VM that may be given to a host now, with the hosts' confirmations that they do not
// have it.
type queued struct {
	vm      *ledger.VM
	turn    vmrestart.Turn
	answers presence
}

// awaitsStart reports whether a VM should run, and has no host.
func awaitsStart(vm *ledger.VM) bool {
	return vm.Phase == ledger.PhaseFreed && vm.Desired == ledger.DesiredRunning
}

// planAtOnce is the size of a planning batch, enough for the VMs of dozens of hosts. After a large power cut,
// planning all VMs would take seconds, and only a few could start at once anyway.
const planAtOnce = 1024

// step finds hosts for the freed VMs and orders their starts.
func (rs *restarter) step(s *ledger.State) {
	rs.disks.beginStep()
	rs.failedStarts = rs.planFailedStarts(s)
	var queue, locked []queued
	for _, turn := range rs.turns(s) {
		vm := s.VMs[turn.VM]
		switch answers, ok := rs.ready(s, vm, turn); {
		case !ok:
		case rs.groupIsMigrating(s, vm), rs.disks.holds(s, vm), rs.placement.awaitsNetworks(s, vm): // The VM must wait.
		case rs.groupAwaitsStorageTests(s, vm):
		case rs.keepsPlace(vm):
			locked = append(locked, queued{vm, turn, answers})
		default:
			queue = append(queue, queued{vm, turn, answers})
		}
	}
	if rs.in.CommitsPending {
		return
	}
	if len(locked) > 0 {
		rs.placeTogether(s, locked)
	}
	if len(queue) > planAtOnce && rs.startsLeft(s) == 0 {
		rs.wake(200 * time.Millisecond)
		return
	}
	// A later batch is planned only if no VM of the earlier ones got a host. VMs that only wait for a busy host are
	// included again, so that they keep their room.
	var head, waiting []queued
	for taken := false; len(queue) > 0 && !taken && len(waiting) < planAtOnce; {
		head, queue = headOf(s, queue, planAtOnce)
		taken, waiting = rs.placeTogether(s, append(waiting, head...))
	}
}

// headOf splits off the n VMs with the highest priority, plus all members of their strict affinity groups, because
// a host must have room for a whole group.
func headOf(s *ledger.State, queue []queued, n int) (head, rest []queued) {
	if len(queue) <= n {
		return queue, nil
	}
	slices.SortStableFunc(queue, func(a, b queued) int { return cmp.Compare(a.turn.Priority.Rank(), b.turn.Priority.Rank()) })
	head, rest = slices.Clone(queue[:n]), queue[n:]
	groups := map[vmrestart.PlanGroup]bool{}
	for looked, known := 0, 0; ; known = len(groups) {
		for ; looked < len(head); looked++ {
			for _, g := range keptTogether(s, head[looked].vm) {
				groups[g] = true
			}
		}
		if len(groups) == known {
			return head, rest
		}
		rest = slices.DeleteFunc(rest, func(q queued) bool {
			mate := slices.ContainsFunc(keptTogether(s, q.vm), func(g vmrestart.PlanGroup) bool { return groups[g] })
			if mate {
				head = append(head, q)
			}
			return mate
		})
	}
}

// keptTogether returns a VM's strict affinity groups.
func keptTogether(s *ledger.State, vm *ledger.VM) []vmrestart.PlanGroup {
	return slices.DeleteFunc(groupsOf(s, vm), func(g vmrestart.PlanGroup) bool { return g.Apart || !g.Strict })
}

// placeTogether plans a batch of VMs and orders as many as may start now. It returns whether any
// got a host, and those that wait for a busy one.
func (rs *restarter) placeTogether(s *ledger.State, queue []queued) (taken bool, waiting []queued) {
	vms, byID := make([]vmrestart.PlanVM, len(queue)), make(map[haven.VMID]queued, len(queue))
	for i, q := range queue {
		vms[i], byID[q.vm.ID] = rs.planVMForStart(s, q.vm), q
		vms[i].Priority = q.turn.Priority
		keepOnLastHost(&vms[i], q.vm, q.answers)
	}
	left := rs.startsLeft(s) - len(rs.orderedInThisStep())
	hosts := rs.withKeptPlaces(s, withManualMoves(s, Candidates(s, rs.in, rs.cfg), rs.out.Commands), byID)
	for _, p := range rs.plan(vms, rs.placement.withDisks(s, vms, hosts), rs.cfg.Limits) {
		q := byID[p.VM]
		taken = taken || p.Host != ""
		if p.Host == "" && p.Hold == "" {
			waiting = append(waiting, q)
		}
		if p.Host != "" && left > 0 && rs.disks.claim(s, q.vm) {
			left--
			rs.reportSkipped(s, q.vm, q.turn)
			rs.order(s, q.vm, p, q.answers)
			continue
		}
		if p.Host == "" && p.Hold != "" {
			rs.holdVM(q.vm, haven.Hold{Reason: p.Hold, Detail: p.Why})
		}
		rs.wake(200 * time.Millisecond)
	}
	return taken, waiting
}

// groupIsMigrating reports whether a VM must wait because a member of its strict affinity group is
// migrating, so that the group's host is not known yet.
func (rs *restarter) groupIsMigrating(s *ledger.State, vm *ledger.VM) bool {
	mine := keptTogether(s, vm)
	if len(mine) == 0 {
		return false
	}
	isMine := func(g vmrestart.PlanGroup) bool { return slices.Contains(mine, g) }
	for _, id := range rs.vmIDs {
		mate := s.VMs[id]
		mig := mate.OpenMigration()
		migrating := mig != nil && mate.Phase == ledger.PhaseOwned
		if id == vm.ID || !migrating || !slices.ContainsFunc(groupsOf(s, mate), isMine) {
			continue
		}
		if rs.now.Sub(rs.migrations.progressOf(mate).since) > rs.cfg.UnknownAfter {
			rs.holdVM(vm, haven.Hold{Reason: haven.HoldNoHost, Detail: fmt.Sprintf("%s, which is in its affinity group, is migrating from %s to %s", mate.Name, mig.From, mig.To)})
		}
		rs.wake(200 * time.Millisecond)
		return true
	}
	return false
}

// planVMForStart describes a VM that is to start now, for the planner.
func (rs *restarter) planVMForStart(s *ledger.State, vm *ledger.VM) vmrestart.PlanVM {
	want := PlanVMFor(s, vm, rs.cfg)
	want.Lacks = rs.placement.startObstaclesByHost(s, vm)
	atHome := vm.Freed.By == ledger.FreedByOperator && s.IsLiveBoot(vm.Owner, vm.OwnerBoot) && whyRefusesVMs(s, s.Hosts[vm.Owner], rs.in.Hosts[vm.Owner]) == ""
	if atHome || nextTryOf(vm, *s.PolicyOf(vm).RestartsInPlace, rs.now).inPlace {
		want.Preferred = []haven.HostID{vm.Owner}
	} else {
		want.Failed = rs.failures(vm)
	}
	rs.placement.allowLackingHostsAsLastChoice(vm, &want)
	rs.placement.avoidFaultyStorage(vm, &want)
	rs.avoidStrandingGroup(s, vm, &want)
	rs.placement.avoidLostNetworks(s, vm, &want)
	rs.keepWithSavedMemory(s, vm, &want)
	rs.keepToRequestedHost(s, vm, &want)
	return want
}

// startsLeft returns how many more starts may be in flight in the cluster. A start on a host that
// does not answer is not counted, because it may last long.
func (rs *restarter) startsLeft(s *ledger.State) int {
	if rs.cfg.StartsTotal <= 0 {
		return math.MaxInt
	}
	left := rs.cfg.StartsTotal
	for _, vm := range s.VMs {
		if vm.Phase == ledger.PhaseOrdered && rs.in.Hosts[vm.Owner].Connected {
			left--
		}
	}
	return max(0, left)
}

// due reports whether a freed VM could start as soon as the hosts confirm that they do not have it. If something
// else keeps the VM waiting, due records the hold or timer for that.
func (rs *restarter) due(s *ledger.State, vm *ledger.VM, turn vmrestart.Turn) bool {
	hold := haven.Hold{}
	switch {
	case s.BlockedByDisarm(vm.Incident):
		hold = disarmedHold(s)
	case rs.inventories.surveyHosts(s).hold.Reason != "":
		hold = rs.inventories.surveyHosts(s).hold
	case s.HeldForMaintenance(vm):
		// Powering off a host in maintenance is not a request to restart its VMs elsewhere. The operator must ask for
		// that.
		hold = maintenanceHold(s.Hosts[vm.Freed.Host])
	default:
		hold = rs.contradictionHold(s, vm)
		if hold.Reason == "" {
			hold = rs.inventories.lapsedCutHold(s, vm)
		}
	}
	if hold.Reason != "" {
		rs.holdVM(vm, hold)
		return false
	}
	if rs.waitsToResume(s, vm) || rs.waitsForLastHost(s, vm) {
		return false
	}
	if KeptOff(s, vm) {
		return true // Neither a pause nor the limit on attempts matters. The planner holds it for its priority.
	}
	next := nextTryOf(vm, *s.PolicyOf(vm).RestartsInPlace, rs.now)
	if rs.waitsForSuitableHost(vm, next) {
		return false
	}
	if next.giveUpReason != "" || vm.GaveUp != nil {
		rs.giveUp(vm, next.giveUpReason)
		return false
	}
	if left := rs.pause(vm, next); left > 0 {
		if vm.Freed.By == ledger.FreedByGone { // No start has failed, so no hold explains the wait yet.
			rs.holdVM(vm, haven.Hold{Reason: haven.HoldCrashes, Detail: fmt.Sprintf("it stopped unexpectedly again (%s), and restarts after %s", vm.Freed.Detail, plain.Duration(next.pause))})
		}
		rs.addTimer(Timer{Kind: TimerStartRetry, VM: vm.Name}, left)
		return false
	}
	if !turn.Start && rs.locations.otherRunningHost(vm) == "" {
		rs.holdForDependencies(vm, turn)
		return false
	}
	return true
}

// ready reports whether a freed VM may be given to a host now, and returns the hosts'
// confirmations.
func (rs *restarter) ready(s *ledger.State, vm *ledger.VM, turn vmrestart.Turn) (presence, bool) {
	if !rs.due(s, vm, turn) {
		rs.inventories.stopWaiting(vm.ID)
		rs.locations.followManualStart(s, vm)
		rs.migrations.endIfAbandoned(s, vm)
		return presence{}, false
	}
	answers := rs.inventories.presenceOfFreed(s, vm)
	if len(answers.skippableAgentless) > 0 && (len(answers.present) > 0 || rs.lastHostAccepts(s, vm)) {
		answers = rs.inventories.skipAgentlessHosts(s, vm, answers, vm.LastHost)
	}
	if rs.migrations.checkTarget(s, vm) {
		return presence{}, false
	}
	overdue := rs.inventories.overdue(vm.ID, answers)
	switch {
	case vm.OpenMigration() != nil && s.NeverOrdered(vm):
		rs.migrations.lostWithSource(s, vm)
		return presence{}, false
	case len(overdue) > 0:
		rs.holdVM(vm, haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: "waiting for " + listSomeHosts(overdue) + " to confirm that the VM is not running there" + rs.inventories.whyUnknown(s, vm.ID, overdue) +
			rs.inventories.whyAwaited(s, vm, overdue) + rs.inventories.shutdownAdvice(overdue)})
		return presence{}, false
	case !answers.complete():
		return presence{}, false
	case len(answers.present) == 1:
		rs.locations.adopt(s, vm, answers, "already")
		return presence{}, false
	case !turn.Start: // due skipped its dependencies, because an outdated report showed it running.
		rs.holdForDependencies(vm, turn)
		return presence{}, false
	case len(answers.present) > 1, rs.locations.giveUpIfOutside(s, vm), !rs.revisions.definitionUpToDate(vm), rs.waitsForLockRelease(vm):
		return presence{}, false
	}
	return answers, true
}

// contradictionHold returns a hold if a VM's former host was confirmed off, but still shows activity from the same
// boot, so that the VM may still run there (P1). It only prevents new orders: an order that was already sent
// cannot be recalled.
func (rs *restarter) contradictionHold(s *ledger.State, vm *ledger.VM) haven.Hold {
	hosts := []haven.HostID{vm.Freed.Host}
	if in := s.Incidents[vm.Incident]; in != nil {
		hosts = append(hosts, in.Host) // Freed.Host may be a later host, on which the VM failed again.
	}
	for _, id := range hosts {
		h := s.Hosts[id]
		if h == nil || !h.HasProof() {
			continue
		}
		switch outlived := rs.known(h).OutlivedProof(); {
		case outlived.Is == haven.Yes:
			return HoldAfterProof(h, rs.in.Hosts[id].Hold)
		case outlived.Why == knowledge.LateHeartbeat: // Any other doubt is no evidence against the proof in the ledger.
			return haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: fmt.Sprintf(
				"a heartbeat of %s arrived after it was confirmed off; the restart waits until its heartbeats have stopped", id)}
		}
	}
	return haven.Hold{}
}

// lastHostWait is how long VMs wait for the host with which they went down, when it has
// booted and does not take VMs yet.
const lastHostWait = 5 * time.Second

// waitsForLastHost reports whether a VM should wait briefly for its rebooted host. The registration of the new
// boot frees the host's VMs at once, but the agent accepts starts only when it learns that it is registered.
// Without the wait, the VMs would needlessly go to other hosts.
func (rs *restarter) waitsForLastHost(s *ledger.State, vm *ledger.VM) bool {
	h, view := s.Hosts[vm.Freed.Host], rs.in.Hosts[vm.Freed.Host]
	left := lastHostWait - rs.now.Sub(rs.inventories.phaseSince(vm.ID))
	switch {
	case vm.Freed.By != ledger.FreedByReboot || left <= 0:
		return false
	case whyRefusesVMs(s, h, view) == "": // The host takes VMs already.
		return false
	case h.Maintenance != nil, h.Fenced != nil, view.Quarantine != "": // These refusals do not end within seconds.
		return false
	}
	rs.wake(left)
	return true
}
