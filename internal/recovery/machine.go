// Package recovery decides, on the master, what happens to a host after the detector's verdict,
// and to the VMs that it ran.
//
// It is level-triggered. Every decision is a ledger command, and every act follows from the
// ledger's state, not from an earlier decision. A new master therefore continues wherever the old
// one stopped: it sees the same ledger and starts the same acts, which are idempotent (P7).
//
// [Machine] lists the parts. The files of a part share a prefix, such as fence or restart.
package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Config holds what the operator chose.
type Config struct {
	Action  haven.FenceAction                  // cluster-wide default
	Actions map[haven.HostID]haven.FenceAction // overrides
	Devices map[haven.HostID]bool              // hosts that have a fence device
	// Cap is the limit on power-downs in the whole cluster (P6).
	Cap fencing.Limit
	// HostCap is the limit on power-downs of one host, and HostCaps what differs for
	// some. A count of 0 is no limit of its own.
	HostCap  fencing.Limit
	HostCaps map[haven.HostID]fencing.Limit
	// ManualRelease are the hosts that, once they were fenced, are given no VMs
	// until an operator releases them.
	ManualRelease map[haven.HostID]bool
	// ReportAfter is how long a trouble that leads to no action must last
	// before it becomes an incident. It keeps blips out of the ledger.
	ReportAfter time.Duration
	// ReturnAfter is how long a host must be healthy before its incident ends.
	ReturnAfter time.Duration
	// AbsenceAge is the most that a host's word "I do not have it" may be old
	// when an order is committed.
	AbsenceAge time.Duration
	// UnknownAfter is how long an order may be out, at a host that does not
	// answer, before it is called a hold.
	UnknownAfter time.Duration
	// Limits bounds placements.
	Limits vmrestart.PlanLimits
	// ReserveMiB is the memory of each host that VMs may not use, and OverheadMiB
	// what each VM takes on its host beyond its own memory.
	ReserveMiB, OverheadMiB uint64
	// MemoryPercent is how much of a host's memory its VMs may have together; 0 is 100.
	MemoryPercent uint64
	// StartsTotal is the most starts in flight in the whole cluster; 0: no limit.
	StartsTotal int
	// Zones are what hosts fail together with. A host without one is in none.
	Zones map[haven.HostID]string
	// Protect says whether running persistent VMs are protected without being
	// asked.
	ProtectAll bool
	// HoldAlarmAfter is how long a hold may last before it is an alarm, and
	// HoldAlarmEvery how often it is one again. 0: never.
	HoldAlarmAfter, HoldAlarmEvery time.Duration
	// StopsIsolated are the hosts that stop their VMs themselves while they are
	// isolated, and StopsStorageLost those whose VMs are stopped after they
	// lost their storage for StorageLostDelay. Both are empty by default (P4).
	StopsIsolated, StopsStorageLost map[haven.HostID]bool
	StorageLostDelay                time.Duration
	// MovesPerHost and MovesTotal bound the live migrations at once. Failback says
	// that VMs return to the host that they left for planned work.
	MovesPerHost, MovesTotal int
	Failback                 bool
	// OnShutdown is what becomes of the VMs of a host that shuts down, and
	// ShutdownTimeout how long a guest is given then.
	OnShutdown      map[haven.HostID]ShutdownPolicy
	ShutdownTimeout time.Duration
	// ManagerOf reads the cloud manager out of a stored definition. Optional.
	ManagerOf func(ledger.Definition) haven.Manager
}

// inventoryReply is a host's answer to an inventory query.
type inventoryReply struct {
	inv       haven.Inventory
	queriedAt time.Time
}

// phaseRecord records since when this master has seen a VM in one phase of one epoch. Only an
// inventory requested after that is evidence about the phase.
type phaseRecord struct {
	epoch haven.Epoch
	phase ledger.Phase
	since time.Time
	// dueSince is since when a freed VM has waited only for the hosts' inventories.
	dueSince time.Time
}

// backoff counts failed attempts, and holds the last error and the time of the next attempt.
type backoff struct {
	n     int
	after time.Time
	why   string
}

// Machine makes the recovery decisions of one master in one term. It only calls its parts in
// order. Each part owns its state, and lists the other parts that it uses. None keeps anything
// that a new master cannot learn again from the ledger and from reports.
type Machine struct {
	*stepContext

	// Where VMs are, and where they could go.
	inventories *inventoryCache
	locations   *vmLocator
	placement   *placer

	// Hosts.
	incidents *incidentHandler
	fencing   *fencer
	responses *responder

	// VMs.
	protection *protector
	monitor    *vmMonitor
	remedies   *remediator
	restarts   *restarter
	migrations *migrator
	shutdowns  *shutdownHandler

	alerts *alerter
}

// New returns a machine for a master that has just been elected.
func New(cfg Config) *Machine {
	sc := newStepContext(cfg)
	m := &Machine{stepContext: sc, inventories: newInventoryCache(sc), fencing: newFencer(sc), alerts: newAlerter(sc)}
	m.locations = newVMLocator(sc, m.inventories)
	m.placement = newPlacer(sc, func(vm *ledger.VM) int { return m.responses.stopRequests(vm) })
	m.responses = newResponder(sc, m.inventories, m.locations, m.placement)
	m.remedies = newRemediator(sc, m.locations, m.placement)
	m.migrations = newMigrator(sc, m.inventories, m.locations, m.placement, m.responses,
		func(vm *ledger.VM) bool { return m.shutdowns.shutdownRequested(vm) })
	m.shutdowns = newShutdownHandler(sc, m.inventories, m.migrations)
	m.incidents = newIncidentHandler(sc, m.inventories, m.fencing, m.responses, m.shutdowns)
	m.protection = newProtector(sc, m.inventories, m.locations, m.migrations)
	m.monitor = newVMMonitor(sc, m.inventories, m.locations, m.responses, m.remedies, m.shutdowns)
	m.restarts = newRestarter(sc, m.inventories, m.locations, m.placement, m.migrations)
	return m
}

// Step runs one round of decisions. It only reads the state. The caller commits the commands,
// starts the acts, and calls Step again when something has changed.
func (m *Machine) Step(s *ledger.State, in Input) Output {
	m.now, m.in, m.out = in.Now, in, Output{Wake: time.Second}
	if m.firstStep.IsZero() {
		m.firstStep = m.now
	}
	m.hostIDs, m.vmIDs = sortedKeys(m.hostIDs, s.Hosts), sortedKeys(m.vmIDs, s.VMs)
	m.lacking = hostsLacking(in)
	for _, d := range in.Done {
		m.handleDone(s, d)
	}
	m.inventories.trackPhases(s)
	m.fencing.trackOff(s)
	m.inventories.excludeDormant()
	m.locations.noteDepartures(s)
	for _, id := range m.hostIDs {
		m.stepHost(s, s.Hosts[id])
	}
	m.incidents.settleAll(s)
	m.protection.dropManaged(s)
	m.protection.step(s)
	m.locations.findCopies(s)
	for _, id := range m.vmIDs {
		m.protection.clearStale(s, s.VMs[id])
		m.stepVM(s, s.VMs[id])
	}
	m.protection.stepPassengers(s)
	m.placement.checkDisks(s)
	m.locations.reportUnprotectedDuplicates(s)
	m.restarts.step(s)
	m.migrations.beginAll(s)
	m.shutdowns.shutDownAll(s)
	m.incidents.recordVerdicts(s)
	m.alerts.watchHolds(s)
	m.alerts.announceInterventions(s)
	m.alerts.watchDisarm(s)
	m.prune(s)
	return m.out
}

// sortedKeys returns the sorted keys of a map. It reuses the last result if the keys are the same,
// which is quicker than sorting.
func sortedKeys[K cmp.Ordered, V any](last []K, all map[K]V) []K {
	if len(last) == len(all) && !slices.ContainsFunc(last, func(k K) bool { _, ok := all[k]; return !ok }) {
		return last
	}
	return slices.Sorted(maps.Keys(all))
}

// handleDone passes the result of an act to the part that started it. The act may be from an
// earlier term of this master, whose acts still finish after a re-election.
func (m *Machine) handleDone(s *ledger.State, d Done) {
	began, inFlight := m.inFlight[d.Act.Key()]
	mine := inFlight && !d.Begun.Before(began)
	if mine {
		delete(m.inFlight, d.Act.Key())
	}
	switch act := d.Act.(type) {
	case Fence:
		if mine {
			m.fencing.fenceDone(s, act, d)
		} else {
			m.fencing.keepProof(s, act, d)
		}
	case PowerOn:
		if mine {
			m.fencing.powerOnDone(s, act, d)
		}
	case HandOver:
		m.inventories.handOverDone(d)
	case Blink:
		m.fencing.blinkDone(s, act, d)
	case Ask:
		m.inventories.queryDone(act, d)
	case Send:
		m.restarts.sendDone(s, act, d)
	case Fetch:
		m.protection.fetchDone(s, act, d)
	case TakeOver:
		m.protection.takeOverDone(act, d)
	case Stop:
		m.responses.stopDone(s, act, d)
	case Treat:
		m.remedies.remedyDone(s, act, d)
	case Examine:
		m.placement.diskCheckDone(act, d)
	case Move:
		m.migrations.moveDone(s, act, d)
	case Land:
		m.migrations.landDone(s, act, d)
	case ShutDown:
		m.shutdowns.shutDownDone(s, act, d)
	}
}

// trackPhases records since when each VM has been in its phase.
func (ic *inventoryCache) trackPhases(s *ledger.State) {
	ic.survey = hostSurvey{}
	for id, vm := range s.VMs {
		if at := ic.phases[id]; at.epoch != vm.Epoch || at.phase != vm.Phase || at.since.IsZero() {
			ic.phases[id] = phaseRecord{epoch: vm.Epoch, phase: vm.Phase, since: ic.now}
		}
	}
}

// excludeDormant keeps VMs away from hosts whose libvirt was not running when they were queried,
// and has not listed its VMs since.
func (ic *inventoryCache) excludeDormant() {
	own := false
	for id, a := range ic.replies {
		if !a.inv.Dormant || ic.in.Hosts[id].Inventory.Complete {
			continue
		}
		if !own {
			ic.in.Hosts, own = maps.Clone(ic.in.Hosts), true
		}
		view := ic.in.Hosts[id]
		view.Refuses = cmp.Or(view.Refuses, "its VM manager does not run")
		ic.in.Hosts[id] = view
	}
}

func (sc *stepContext) propose(c ...ledger.Command) { sc.out.Commands = append(sc.out.Commands, c...) }

// begin starts an act, unless one with the same key is in flight. It reports whether it did.
func (sc *stepContext) begin(a Act) bool {
	if _, inFlight := sc.inFlight[a.Key()]; inFlight {
		return false
	}
	sc.inFlight[a.Key()] = sc.now
	sc.out.Acts = append(sc.out.Acts, a)
	return true
}

func (sc *stepContext) notice(n Notice) { sc.out.Notices = append(sc.out.Notices, n) }

// wake requests the next step within d.
func (sc *stepContext) wake(d time.Duration) {
	sc.out.Wake = max(time.Millisecond, min(sc.out.Wake, d))
}

// entry returns a timeline entry in this master's name.
func (sc *stepContext) entry(evidence []haven.Evidence, format string, args ...any) ledger.Entry {
	return ledger.Entry{At: sc.now, Term: sc.in.Term, By: sc.in.Self, What: fmt.Sprintf(format, args...), Evidence: evidence}
}

// queryEvery is the least time between two inventory queries to one agent.
const queryEvery = 200 * time.Millisecond

// query returns a host's inventory if it was requested after since and is recent enough. Otherwise
// it requests one.
func (ic *inventoryCache) query(host haven.HostID, since time.Time) (haven.Inventory, bool) {
	if a, ok := ic.replies[host]; ok && a.queriedAt.After(since) && ic.now.Sub(a.queriedAt) <= ic.cfg.AbsenceAge {
		return a.inv, true
	}
	if last, ok := ic.queried[host]; ok && last.After(since) && ic.now.Sub(last) < queryEvery {
		ic.wake(queryEvery - ic.now.Sub(last))
		return haven.Inventory{}, false
	}
	if ic.begin(Ask{host}) {
		ic.queried[host] = ic.now
	}
	return haven.Inventory{}, false
}

// stepHost advances one host.
func (m *Machine) stepHost(s *ledger.State, h *ledger.Host) {
	trackSince(m.healthySince, h.ID, m.in.Hosts[h.ID].Verdict == haven.VerdictHealthy, m.now)
	m.responses.trackStorageLoss(h.ID)
	m.incidents.step(s, h)
	m.incidents.endOpenBoots(s, h)
	m.protection.sweep(s, h)
}

// prune drops the state kept for VMs, incidents and requests that no longer exist.
func (m *Machine) prune(s *ledger.State) {
	for _, id := range m.inventories.pruneRemovedVMs(s) {
		delete(m.holdRefreshed, id)
		m.locations.pruneLocation(id)
		m.monitor.pruneListing(id)
		m.remedies.pruneRemedy(id)
	}
	m.restarts.pruneOrders()
	m.incidents.pruneIncidents(s)
	m.fencing.pruneAttempts(s)
	m.fencing.prunePowerOns(s)
	m.responses.pruneStops()
	m.protection.pruneFetches()
	m.migrations.pruneMigrations(s)
}

// trackSince keeps in since the time from which a condition has held for a host.
func trackSince(since map[haven.HostID]time.Time, host haven.HostID, holds bool, now time.Time) {
	if !holds {
		delete(since, host)
	} else if since[host].IsZero() {
		since[host] = now
	}
}

// phaseSince returns since when this master has seen a VM in its current phase and epoch.
func (ic *inventoryCache) phaseSince(id haven.VMID) time.Time { return ic.phases[id].since }

// markDue records whether a freed VM waits only for the hosts' inventories. It returns since
// when it has, or the zero time.
func (ic *inventoryCache) markDue(id haven.VMID, due bool) time.Time {
	phase := ic.phases[id]
	if !due {
		phase.dueSince = time.Time{}
	} else if phase.dueSince.IsZero() {
		phase.dueSince = ic.now
	}
	ic.phases[id] = phase
	return phase.dueSince
}

// lastAtOwner returns when a VM was last seen on its owner, or the zero time.
func (ic *inventoryCache) lastAtOwner(id haven.VMID) time.Time { return ic.atOwner[id] }

func (ic *inventoryCache) markAtOwner(id haven.VMID) { ic.atOwner[id] = ic.now }

// queryDone stores a host's inventory, unless a newer one is stored.
func (ic *inventoryCache) queryDone(act Ask, d Done) {
	if d.Err == nil && d.Inventory != nil && d.Inventory.Host == act.Host && !d.Begun.Before(ic.replies[act.Host].queriedAt) {
		ic.replies[act.Host] = inventoryReply{*d.Inventory, d.Begun}
	}
}

// lastAnswer returns a host's answer to the last query, however old.
func (ic *inventoryCache) lastAnswer(host haven.HostID) haven.Inventory { return ic.replies[host].inv }

// pruneRemovedVMs forgets the VMs that have left the ledger, and returns them.
func (ic *inventoryCache) pruneRemovedVMs(s *ledger.State) (removed []haven.VMID) {
	for id := range ic.phases {
		if s.VMs[id] == nil {
			delete(ic.phases, id)
			delete(ic.atOwner, id)
			removed = append(removed, id)
		}
	}
	return removed
}

func (vl *vmLocator) pruneLocation(id haven.VMID) {
	delete(vl.pausedSince, id)
	delete(vl.visiting, id)
	delete(vl.visitEnded, id)
	delete(vl.staleEpoch, id)
	delete(vl.ranOn, id)
}

// isDuplicate reports whether this step found that a VM runs, or may still run, on two hosts.
func (vl *vmLocator) isDuplicate(id haven.VMID) bool { return vl.duplicates[id] }

// clearInterrupted forgets an interrupted migration once the owner reports another state.
func (vl *vmLocator) clearInterrupted(id haven.VMID, standing haven.Standing) {
	if standing != haven.StandingMoving {
		delete(vl.pausedSince, id)
		if standing != haven.StandingUnknown {
			delete(vl.staleEpoch, id)
		}
	}
}

// diskState returns a host's last answer about a disk, and whether there is one.
func (pl *placer) diskState(host haven.HostID, disk string) (diskCheck, bool) {
	check, known := pl.disks.byHost[host][disk]
	return check, known
}

func (ih *incidentHandler) pruneIncidents(s *ledger.State) {
	for id := range ih.watchdogRefreshed {
		if in := s.Incidents[id]; in == nil || !in.Open() {
			delete(ih.watchdogRefreshed, id)
		}
	}
}

// unrecordedProof returns the proof from a fence attempt that the ledger does not have yet.
func (fc *fencer) unrecordedProof(id haven.IncidentID) (ledger.ProveDead, bool) {
	proof, ok := fc.proofs[id]
	return proof, ok
}

// endIfFinished records the end of an incident's attempt n if its result is in, and reports
// whether it was.
func (fc *fencer) endIfFinished(id haven.IncidentID, n int) bool {
	result, ok := fc.attemptEnds[id]
	if !ok || result.N != n {
		return false
	}
	fc.endAttempt(result)
	return true
}

// endAfterProof ends attempt n of an incident that has a proof, unless it is still in flight.
func (fc *fencer) endAfterProof(in *ledger.Incident, n int) {
	if _, inFlight := fc.inFlight[Fence{Host: in.Host}.Key()]; !inFlight && !fc.endIfFinished(in.ID, n) {
		fc.endAttempt(ledger.EndFence{ID: in.ID, N: n, Detail: provedFirst, At: fc.now})
	}
}

// pruneAttempts drops the results that the ledger has, and the state of closed incidents.
func (fc *fencer) pruneAttempts(s *ledger.State) {
	for id := range fc.fenceBackoff {
		if in := s.Incidents[id]; in == nil || !in.Open() {
			delete(fc.fenceBackoff, id)
		}
	}
	for id := range fc.proofs {
		if in := s.Incidents[id]; in == nil || !in.Open() || in.Proof != nil {
			delete(fc.proofs, id)
		}
	}
	for id, end := range fc.attemptEnds {
		in := s.Incidents[id]
		if in == nil {
			delete(fc.attemptEnds, id)
		} else if attempt, pending := in.Pending(); !pending || attempt.N != end.N {
			delete(fc.attemptEnds, id)
		}
	}
}

// trackOff records since when each host's boot has been over.
func (fc *fencer) trackOff(s *ledger.State) {
	for id, h := range s.Hosts {
		trackSince(fc.offSince, id, h.Over(), fc.now)
	}
}

// trackStorageLoss records since when a host's verdict has been storage-lost.
func (rp *responder) trackStorageLoss(host haven.HostID) {
	trackSince(rp.storageLostSince, host, rp.in.Hosts[host].Verdict == haven.VerdictStorageLost, rp.now)
}

func (rp *responder) pruneStops() {
	maps.DeleteFunc(rp.lastStop, func(_ string, at time.Time) bool { return rp.now.Sub(at) > time.Minute })
}

func (rm *remediator) pruneRemedy(id haven.VMID) { delete(rm.attempts, id) }

// recentlyBlocked reports whether a VM was found unable to migrate a moment ago.
func (mg *migrator) recentlyBlocked(id haven.VMID) bool {
	at, found := mg.lastBlocked[id]
	return found && mg.now.Sub(at) <= immobileFor
}

func (pr *protector) pruneFetches() {
	maps.DeleteFunc(pr.lastFetch, func(_ string, at time.Time) bool { return pr.now.Sub(at) > time.Minute })
}

func (mon *vmMonitor) pruneListing(id haven.VMID) {
	delete(mon.listedInBoot, id)
	delete(mon.definedInEpoch, id)
}

func (rs *restarter) pruneOrders() {
	maps.DeleteFunc(rs.lastSent, func(_ haven.OrderID, at time.Time) bool { return rs.now.Sub(at) >= sendEvery })
}
