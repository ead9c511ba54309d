package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// requestFor returns the request to migrate a VM, if there is one.
func (mg *migrator) requestFor(s *ledger.State, vm *ledger.VM) (want moveRequest, ok bool) {
	h := s.Hosts[vm.Owner]
	w := h.Maintenance
	empties := s.MaintenanceOf(h, vm) == ledger.MaintenanceMigrate
	reconnect, cutOff := mg.networkRequest(s, vm)
	escape, failing := hardwareRequest(s, h, &mg.in)
	// An operator's request from before the maintenance or the fault must not block the drain.
	requested := vm.MoveRequest != nil && (!empties || vm.MoveRequest.At.After(w.At))
	requested = requested && (!failing || vm.MoveRequest.At.After(escape.Since))
	switch {
	case s.Shutdown.Active():
		return moveRequest{}, false
	case mg.in.Hosts[h.ID].Leave == haven.LeaveShutdown && mg.cfg.Hosts[h.ID].OnShutdown == ShutdownMigrate && !vm.Unprotected:
		return moveRequest{Cause: ledger.MoveShutdown, Since: h.RegisteredAt}, true
	case requested && !cutOff:
		return moveRequest{Cause: ledger.MoveOperator, Since: vm.MoveRequest.At, By: vm.MoveRequest.By, Reason: vm.MoveRequest.Reason, to: vm.MoveRequest.To}, true
	case empties:
		return moveRequest{Cause: ledger.MoveMaintenance, Since: w.At, By: w.By, Reason: w.Reason}, true
	case failing:
		return escape, true
	case cutOff:
		return reconnect, true
	case vm.ReturnTo != nil && mg.takesBack(s, vm.ReturnTo.Host) && hardwareAllowsReturn(s, vm):
		return moveRequest{Cause: ledger.MoveBack, Since: vm.ReturnTo.At, to: vm.ReturnTo.Host}, true
	}
	if want, ok := mg.rebalanceRequest(s, vm); ok {
		return want, true
	}
	return mg.failbacks.request(s, vm)
}

// moveRequest holds the cause and the target of a migration. An empty target means any host.
type moveRequest struct {
	ledger.MigrationRequest
	to    haven.HostID
	among []haven.HostID // if set, the only hosts that will do
}

// accepts reports whether a host is one that the request asks for.
func (r moveRequest) accepts(host haven.HostID) bool {
	if r.to != "" && r.to != host {
		return false
	}
	return r.among == nil || slices.Contains(r.among, host)
}

// optional reports whether a migration only improves the placement.
func (r moveRequest) optional() bool {
	return r.Cause == ledger.MoveFailback || r.Cause == ledger.MoveRebalance
}

// rank sorts the guests that are cut off first, then those on a failing host, and optional migrations last.
func (r moveRequest) rank() int {
	switch {
	case r.CutOff:
		return -2
	case r.Cause == ledger.MoveHardware:
		return -1
	case r.optional():
		return 1
	}
	return 0
}

// takesBack reports whether a host is ready to take back the VMs that left it for maintenance or a shutdown.
func (mg *migrator) takesBack(s *ledger.State, id haven.HostID) bool {
	h, view := s.Hosts[id], mg.in.Hosts[id]
	since := mg.healthySince[id]
	healthyLongEnough := !since.IsZero() && mg.now.Sub(since) >= mg.cfg.ReturnAfter
	return h != nil && whyRefusesVMs(s, h, view) == "" && healthyLongEnough
}

// pendingMove is a VM that is to migrate and has not begun.
type pendingMove struct {
	vm   *ledger.VM
	want moveRequest
}

// beginAll begins as many migrations as the limits allow, highest priority first.
func (mg *migrator) beginAll(s *ledger.State) {
	inFlight := map[haven.HostID]int{}
	total, failbacks := 0, 0
	mg.failbacks.track(s)
	var all []pendingMove
	for _, id := range mg.vmIDs {
		vm := s.VMs[id]
		if vm.OpenMigration() != nil && vm.MayRunOutsideCluster() {
			continue // Its migration transfers nothing.
		}
		if mig := vm.OpenMigration(); mig != nil {
			inFlight[mig.From]++
			inFlight[mig.To]++
			total++
			if mig.Request.Cause == ledger.MoveFailback {
				failbacks++
			}
		} else if want, ok := mg.requestFor(s, vm); !ok {
			continue
		} else if kind, why := mg.whyBusy(vm); kind != "" {
			mg.deferMove(s, pendingMove{vm, want}, kind, why)
		} else if mg.mayMove(s, vm, want) {
			all = append(all, pendingMove{vm, want})
		}
	}
	if failbacks >= mg.cfg.FailbackMax { // Do not plan further failbacks yet: the best target may change before their turn.
		all = slices.DeleteFunc(all, func(l pendingMove) bool { return l.want.Cause == ledger.MoveFailback })
	}
	ledgerIsBehind := mg.ordersNow() || mg.in.CommitsPending
	if len(all) == 0 || s.Disarm != nil || len(s.AwaitedHosts()) > 0 || ledgerIsBehind {
		return
	}
	slices.SortStableFunc(all, func(a, b pendingMove) int {
		return cmp.Or(cmp.Compare(a.want.rank(), b.want.rank()), cmp.Compare(s.PolicyOf(a.vm).Priority.Rank(), s.PolicyOf(b.vm).Priority.Rank()))
	})
	all = mg.ofOneFailingHost(s, all, inFlight)
	for i, p := range mg.planMoves(s, all, inFlight) {
		l := all[i]
		slotsFull := total >= mg.cfg.MovesTotal || inFlight[l.vm.Owner] >= mg.cfg.MovesPerHost || inFlight[p.Host] >= mg.cfg.MovesPerHost
		switch {
		case p.Host == "" && p.Hold != "":
			if mg.obstaclesConfirmed(s, l) {
				mg.deferMove(s, l, p.Hold, p.Why)
			}
		case p.Host == "" || slotsFull:
			mg.wake(time.Second) // Wait for a free slot.
		case mg.awaitsBetterHost(s, l, p.Host, inFlight):
			mg.wake(time.Second)
		case l.want.Cause == ledger.MoveFailback && failbacks >= mg.cfg.FailbackMax:
		default:
			if l.want.Cause == ledger.MoveFailback {
				failbacks++
			}
			inFlight[l.vm.Owner]++
			inFlight[p.Host]++
			total++
			if mg.checkedWithGroup(s, l.vm, all) { // While its check runs, the VM keeps the slot that was just counted.
				mg.beginMove(s, l, p)
			}
		}
	}
}

// ordersNow reports whether this step assigns VMs to hosts. The ledger shows that only in the next
// step.
func (mg *migrator) ordersNow() bool {
	return slices.ContainsFunc(mg.out.Commands, func(c ledger.Command) bool {
		switch c.(type) {
		case ledger.CommitOrder, ledger.MoveVM:
			return true
		}
		return false
	})
}

// beginsNow reports whether this step begins a VM's migration, which the ledger does not show yet.
func (mg *migrator) beginsNow(id haven.VMID) bool {
	return slices.ContainsFunc(mg.out.Commands, func(c ledger.Command) bool {
		begin, ok := c.(ledger.BeginMigration)
		return ok && begin.VM == id
	})
}

// mayMove reports whether a VM that is to migrate can begin now.
func (mg *migrator) mayMove(s *ledger.State, vm *ledger.VM, want moveRequest) bool {
	view := mg.in.Hosts[vm.Owner]
	info, listed := view.CurrentInventory().Find(vm.ID)
	switch {
	case !vm.Runs() || vm.Migrating || mg.locations.isDuplicate(vm.ID):
		return false
	case !s.IsLiveBoot(vm.Owner, vm.OwnerBoot) || !view.Connected: // The source cannot be asked.
		return false
	case !listed || info.State != haven.VMRunning: // The source does not report the VM running.
		return false
	case mg.attemptsExhausted(vm, want.MigrationRequest), mg.awaitsBaseline(s, vm):
		return false
	}
	last := vm.Migration
	if last == nil || last.Result != ledger.MoveFailed || !last.Request.Same(want.MigrationRequest) {
		return true
	}
	seen := mg.progressOf(vm)
	if seen.endedAt.IsZero() {
		seen.endedAt = mg.now
	}
	if left := time.Duration(last.Tries)*movePause - mg.now.Sub(seen.endedAt); left > 0 {
		mg.wake(left)
		return false
	}
	return true
}

// whyBusy returns why a VM must not migrate at this moment, whoever requested it.
func (mg *migrator) whyBusy(vm *ledger.VM) (kind, why string) {
	info, _ := mg.in.Hosts[vm.Owner].LastInventory().Find(vm.ID)
	if !vm.Runs() || vm.Migrating {
		return "", ""
	}
	r, remediating := vm.CurrentRemediation()
	switch {
	case info.State == haven.VMPaused:
		return "paused", "it is paused, and a migration would resume it. Shut it down, or let it run first. " + plain.StateAdvice(info, vm.Owner).String()
	case info.State != haven.VMRunning:
		return "", ""
	case mg.shuttingDown(vm):
		// On the new host, the shutdown would be mistaken for the user's own.
		return "going down", "its guest was asked to shut down; if it does not, it moves later"
	case remediating:
		return "treated", fmt.Sprintf("remediation (%s) is in progress, because %s", r.Action, plain.HoldTitle(r.HoldReason))
	}
	return "", ""
}

// attemptsExhausted reports whether a VM has used up its attempts for one request.
func (mg *migrator) attemptsExhausted(vm *ledger.VM, e ledger.MigrationRequest) bool {
	last := vm.Migration
	if last == nil || !last.Request.Same(e) {
		return false
	}
	unsuccessful := last.Result == ledger.MoveFailed || last.Result == ledger.MoveWaits
	return unsuccessful && last.Tries >= moveTries
}

// planMoves chooses the targets of all pending migrations at once. It uses the planner for restarts, whose limit
// on concurrent starts per host here limits concurrent migrations.
func (mg *migrator) planMoves(s *ledger.State, all []pendingMove, inFlight map[haven.HostID]int) []vmrestart.Placement {
	hosts := Candidates(s, mg.in, mg.cfg)
	left := mg.placement.spareMemory(s, "")
	// Marking a host as Slow makes the planner choose another host rather than wait for a slot. That is not wanted if
	// the other host could be an unstable one, because a running VM can afford to wait.
	unstable := slices.ContainsFunc(hosts, func(h vmrestart.PlanHost) bool { return h.IsLastChoice() && h.Refuses == "" })
	emptied := mg.offerEmptiedHosts(s, hosts, all)
	for i := range hosts {
		if free, ok := left[hosts[i].ID]; ok {
			hosts[i].FreeMiB, hosts[i].HugePagesMiB = free.FreeMiB, free.HugePagesMiB // VMs that are down come first
		}
		hosts[i].Starting, hosts[i].Slow = inFlight[hosts[i].ID], !unstable
		if hosts[i].Refuses == "" && !mg.in.Hosts[hosts[i].ID].CurrentInventory().Complete {
			// After a boot the agent is up before libvirt, and a single failure would end an operator's request.
			hosts[i].Refuses = "libvirt does not answer completely there"
		}
	}
	vms := make([]vmrestart.PlanVM, len(all))
	fixed := map[int]vmrestart.Placement{}
	for i, l := range all {
		discountLeaving(s, hosts, l.vm)
		vms[i] = planVMForMigration(s, l.vm, mg.cfg)
		vms[i].Lacks = migrationObstacles(s, mg.in, mg.hostsWithFaults, l)
		vms[i].Failed = mg.lastChoices(s, l)
		mg.keepNetworks(s, l, &vms[i])
		keepOffEmptiedHosts(s, l, emptied, &vms[i])
		targets := mg.targets(hosts, l, vms[i].Allowed)
		if len(targets) == 0 {
			vms[i].Priority = haven.PriorityOff
			fixed[i] = vmrestart.Placement{VM: l.vm.ID, Hold: haven.HoldNoHost, Why: cmp.Or(vms[i].AllowedWhy, whyNoTarget(l, vms[i].Allowed))}
			continue
		}
		if p, refused := mg.refuseAll(s, l, targets); refused {
			vms[i].Priority, fixed[i] = haven.PriorityOff, p
			continue
		}
		vms[i].AllowedWhy = ""
		if l.want.Cause == ledger.MoveFailback {
			vms[i].AllowedWhy = "it is not a failback target"
		}
		vms[i].Allowed = targets
		if l.want.among == nil && !l.want.CutOff { // Neither its own host nor one that was not asked for needs a reason.
			vms[i].Explain = mg.targets(hosts, l, nil)
		}
		if l.want.CutOff { // Lacks rules out the VM's own host, with a better reason.
			vms[i].Allowed = append(targets, l.vm.Owner)
			vms[i].Lacks = withReasons(map[haven.HostID]string{l.vm.Owner: "the guest is cut off there"}, vms[i].Lacks)
		} else if l.want.Cause == ledger.MoveNetwork {
			vms[i].AllowedWhy = "it is not an allowed host on which the VM's networks are steady"
		}
		if vms[i].Priority == haven.PriorityOff {
			vms[i].Priority = haven.PriorityLowest // Priority off forbids restarts, not migrations.
		}
	}
	placed := vmrestart.Plan(vms, hosts, vmrestart.PlanLimits{StartsPerHost: mg.cfg.MovesPerHost, VCPURatio: mg.cfg.Limits.VCPURatio})
	for i, p := range fixed {
		placed[i] = p
	}
	stayTogether(vms, placed)
	return placed
}

// stayTogether cancels the placements of a strict affinity group if one of its members finds no host.
func stayTogether(vms []vmrestart.PlanVM, placed []vmrestart.Placement) {
	for range vms { // Repeat, because groups can overlap.
		stays := map[vmrestart.PlanGroup]int{}
		for i, p := range placed {
			if p.Host != "" || p.Hold == "" {
				continue // The VM has a host, or only waits for a free slot.
			}
			for _, g := range vms[i].Groups {
				if _, known := stays[g]; !known && g.Strict && !g.Apart {
					stays[g] = i
				}
			}
		}
		changed := false
		for i, p := range placed {
			for _, g := range vms[i].Groups {
				if mate, ok := stays[g]; ok && p.Host != "" {
					placed[i] = vmrestart.Placement{VM: p.VM, Hold: placed[mate].Hold, Why: fmt.Sprintf("%s, group %s, which is in its affinity group, stays: %s", vms[mate].Name, g.Name, placed[mate].Why)}
					changed = true
					break
				}
			}
		}
		if !changed {
			return
		}
	}
}

// targets returns the hosts to which a VM may migrate at all.
func (mg *migrator) targets(hosts []vmrestart.PlanHost, l pendingMove, allowed []haven.HostID) []haven.HostID {
	var all []haven.HostID
	for _, h := range hosts {
		policyAllows := len(allowed) == 0 || slices.Contains(allowed, h.ID)
		if h.ID != l.vm.Owner && l.want.accepts(h.ID) && policyAllows {
			all = append(all, h.ID)
		}
	}
	return all
}

// whyNoTarget returns the message for a VM that has no permitted migration target.
func whyNoTarget(l pendingMove, allowed []haven.HostID) string {
	if l.want.to != "" {
		return fmt.Sprintf("%s is not one of the hosts on which it may run", l.want.to)
	}
	return fmt.Sprintf("it may run only on %s", plain.List(allowed))
}

// deferMove records why a VM does not migrate, once for each kind of reason. A reason about guests that were cut
// off is kept up to date, because the step that ends it changes.
func (mg *migrator) deferMove(s *ledger.State, l pendingMove, kind, why string) {
	last := l.vm.Migration
	mg.lastBlocked[l.vm.ID] = mg.now
	mg.wake(time.Second)
	if kind != WaitsForFix {
		why = plain.HoldClause(haven.Hold{Reason: kind, Detail: why})
	}
	if last != nil && last.Result == ledger.MoveWaits && last.Request.Same(l.want.MigrationRequest) {
		at, known := mg.lastDeferred[l.vm.ID]
		aboutCutOffs := len(mg.cutOffHosts(s).unfitFor(s, l, mg.now, &mg.cfg)) > 0
		sameReason := (last.WaitReason == kind && !aboutCutOffs) || last.Detail == why
		tooSoon := known && mg.now.Sub(at) < deferredEvery
		if sameReason || tooSoon {
			return
		}
	}
	mg.lastDeferred[l.vm.ID] = mg.now
	mg.propose(ledger.DeferMigration{VM: l.vm.ID, Epoch: l.vm.Epoch, Request: l.want.MigrationRequest, Detail: why, WaitReason: kind, At: mg.now})
	mg.notice(Notice{Kind: "vm-move-waits", Host: l.vm.Owner, VM: l.vm.ID, DedupKey: kind, Text: fmt.Sprintf("%s cannot leave %s yet: %s", l.vm.Name, l.vm.Owner, why)})
}

// beginMove records a migration. The source is asked only once the ledger has it (P7).
func (mg *migrator) beginMove(s *ledger.State, l pendingMove, p vmrestart.Placement) {
	vm, n := l.vm, 1
	if vm.Migration != nil {
		n = vm.Migration.N + 1
	}
	plannedWork := l.want.Cause == ledger.MoveMaintenance || l.want.Cause == ledger.MoveShutdown
	returns := plannedWork && (mg.cfg.Failback || s.Rollout.OwnsMaintenanceOf(s.Hosts[vm.Owner]))
	if record, differs := nextBaseline(s, vm, &mg.in); differs {
		mg.propose(record) // The guest is to be compared with its latest traffic.
	}
	mg.propose(ledger.BeginMigration{VM: vm.ID, Epoch: vm.Epoch, Migration: ledger.Migration{
		N: n, From: vm.Owner, FromBoot: vm.OwnerBoot, To: p.Host, ToBoot: s.Hosts[p.Host].Boot, Term: mg.in.Term,
		Request: l.want.MigrationRequest, ReturnsToSource: returns, BegunAt: mg.now,
	}})
	if l.want.Cause.IsPolicy() {
		p.Why = l.want.Reason
	}
	mg.notice(Notice{Kind: "vm-moves", Host: p.Host, VM: vm.ID, DedupKey: fmt.Sprint(n), Text: fmt.Sprintf("%s is migrating from %s to %s: %s", vm.Name, vm.Owner, p.Host, p.Why)})
	mg.wake(time.Millisecond)
}

// recentlyBlocked reports whether a VM was found unable to migrate a moment ago.
func (mg *migrator) recentlyBlocked(id haven.VMID) bool {
	at, found := mg.lastBlocked[id]
	return found && mg.now.Sub(at) <= blockedFor
}
