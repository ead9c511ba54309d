// Package recovery is the incident machine: it decides, on the master, what
// becomes of a host that the detector judged and of the VMs that it ran.
//
// The machine is level-triggered. Every decision is a ledger command; every act
// follows from what stands in the ledger, not from what was decided a moment
// ago. A new master therefore goes on wherever the old one died: it sees the
// same ledger, starts the same acts, and those are idempotent (P7).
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

type answer struct {
	inv   haven.Inventory
	asked time.Time
}

// sight is since when this master has seen a VM in one phase of one epoch. Only
// what was asked after it can tell anything about that phase.
type sight struct {
	epoch haven.Epoch
	phase ledger.Phase
	at    time.Time
	// due is since when nothing but the word of hosts keeps it from a start.
	due time.Time
}

type retry struct {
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
	m.placement = newPlacer(sc, func(vm *ledger.VM) int { return m.responses.asks(vm) })
	m.responses = newResponder(sc, m.inventories, m.locations, m.placement)
	m.remedies = newRemediator(sc, m.locations, m.placement)
	m.migrations = newMigrator(sc, m.inventories, m.locations, m.placement, m.responses,
		func(vm *ledger.VM) bool { return m.shutdowns.askedDown(vm) })
	m.shutdowns = newShutdownHandler(sc, m.inventories, m.migrations)
	m.incidents = newIncidentHandler(sc, m.inventories, m.fencing, m.responses, m.shutdowns)
	m.protection = newProtector(sc, m.inventories, m.locations, m.migrations)
	m.monitor = newVMMonitor(sc, m.inventories, m.locations, m.responses, m.remedies, m.shutdowns)
	m.restarts = newRestarter(sc, m.inventories, m.locations, m.placement, m.migrations)
	return m
}

// Step decides. The state is only read. The caller commits the commands, begins
// the acts and steps again when something changed.
func (m *Machine) Step(s *ledger.State, in Input) Output {
	m.now, m.in, m.out = in.Now, in, Output{Wake: time.Second}
	if m.firstStep.IsZero() {
		m.firstStep = m.now
	}
	m.hostIDs, m.vmIDs = inOrder(m.hostIDs, s.Hosts), inOrder(m.vmIDs, s.VMs)
	m.lacking = hostsLacking(in)
	for _, d := range in.Done {
		m.absorb(s, d)
	}
	m.inventories.watch(s)
	m.fencing.trackOff(s)
	m.inventories.spareDormant()
	m.locations.noteDepartures(s)
	for _, id := range m.hostIDs {
		m.stepHost(s, s.Hosts[id])
	}
	m.incidents.settleAll(s)
	m.protection.dropManaged(s)
	m.protection.protect(s)
	m.locations.findCopies(s)
	for _, id := range m.vmIDs {
		m.protection.clearStale(s, s.VMs[id])
		m.vm(s, s.VMs[id])
	}
	m.protection.passengers(s)
	m.placement.examine(s)
	m.locations.straysTwice(s)
	m.restarts.place(s)
	m.migrations.moveAll(s)
	m.shutdowns.shutDownAll(s)
	m.incidents.decide(s)
	m.alerts.watchHolds(s)
	m.alerts.announceInterventions(s)
	m.alerts.watchDisarm(s)
	m.forget(s)
	return m.out
}

// inOrder returns the keys of a map, sorted. The last answer is good as long as the map
// has the same keys, which is found out sooner than they are sorted.
func inOrder[K cmp.Ordered, V any](last []K, all map[K]V) []K {
	if len(last) == len(all) && !slices.ContainsFunc(last, func(k K) bool { _, ok := all[k]; return !ok }) {
		return last
	}
	return slices.Sorted(maps.Keys(all))
}

// absorb takes in the end of an act. It may be one that this machine did not
// begin: when a host becomes master again, acts of its earlier term still end.
func (m *Machine) absorb(s *ledger.State, d Done) {
	began, flies := m.inFlight[d.Act.Key()]
	mine := flies && !d.Begun.Before(began)
	if mine {
		delete(m.inFlight, d.Act.Key())
	}
	switch act := d.Act.(type) {
	case Fence:
		if mine {
			m.fencing.fenced(s, act, d)
		} else {
			m.fencing.keepProof(s, act, d)
		}
	case PowerOn:
		if mine {
			m.fencing.switchedOn(s, act, d)
		}
	case HandOver:
		m.inventories.handedOver(d)
	case Blink:
		m.fencing.blinks(s, act, d)
	case Ask:
		m.inventories.queryDone(act, d)
	case Send:
		m.restarts.delivered(s, act, d)
	case Fetch:
		m.protection.protected(s, act, d)
	case TakeOver:
		m.protection.tookOver(act, d)
	case Stop:
		m.responses.stopped(s, act, d)
	case Treat:
		m.remedies.treated(s, act, d)
	case Examine:
		m.placement.examinedDisks(act, d)
	case Move:
		m.migrations.moveAnswered(s, act, d)
	case Land:
		m.migrations.landDone(s, act, d)
	case ShutDown:
		m.shutdowns.wentDown(s, act, d)
	}
}

// watch notes since when each VM has been in its phase.
func (ic *inventoryCache) watch(s *ledger.State) {
	ic.survey = roll{}
	for id, vm := range s.VMs {
		if at := ic.phases[id]; at.epoch != vm.Epoch || at.phase != vm.Phase || at.at.IsZero() {
			ic.phases[id] = sight{epoch: vm.Epoch, phase: vm.Phase, at: ic.now}
		}
	}
}

// spareDormant has the hosts take no VMs whose VM manager did not run when they were asked, and
// has not told of its VMs since.
func (ic *inventoryCache) spareDormant() {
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

// begin starts an act unless one of its key is under way.
func (sc *stepContext) begin(a Act) bool {
	if _, flies := sc.inFlight[a.Key()]; flies {
		return false
	}
	sc.inFlight[a.Key()] = sc.now
	sc.out.Acts = append(sc.out.Acts, a)
	return true
}

func (sc *stepContext) notice(n Notice) { sc.out.Notices = append(sc.out.Notices, n) }

// wake makes sure that the machine is stepped again within d.
func (sc *stepContext) wake(d time.Duration) {
	sc.out.Wake = max(time.Millisecond, min(sc.out.Wake, d))
}

// entry is a line for a time line, in this master's name.
func (sc *stepContext) entry(evidence []haven.Evidence, format string, args ...any) ledger.Entry {
	return ledger.Entry{At: sc.now, Term: sc.in.Term, By: sc.in.Self, What: fmt.Sprintf(format, args...), Evidence: evidence}
}

// askEvery bounds how often one agent is asked for its inventory.
const askEvery = 200 * time.Millisecond

// ask wants the host's word, given after since.
func (ic *inventoryCache) ask(host haven.HostID, since time.Time) (haven.Inventory, bool) {
	if a, ok := ic.replies[host]; ok && a.asked.After(since) && ic.now.Sub(a.asked) <= ic.cfg.AbsenceAge {
		return a.inv, true
	}
	if last, ok := ic.queried[host]; ok && last.After(since) && ic.now.Sub(last) < askEvery {
		ic.wake(askEvery - ic.now.Sub(last))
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
	m.incidents.host(s, h)
	m.incidents.endOpenBoots(s, h)
	m.protection.sweep(s, h)
}

// forget drops what the machine remembers of things that are no more.
func (m *Machine) forget(s *ledger.State) {
	for _, id := range m.inventories.pruneRemovedVMs(s) {
		delete(m.holdRefreshed, id)
		m.locations.pruneLocation(id)
		m.monitor.pruneListing(id)
		m.remedies.pruneRemedy(id)
	}
	m.restarts.pruneOrders()
	m.incidents.pruneIncidents(s)
	m.fencing.pruneAttempts(s)
	m.fencing.forgetPower(s)
	m.responses.pruneStops()
	m.protection.pruneFetches()
	m.migrations.forgetMoves(s)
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
func (ic *inventoryCache) phaseSince(id haven.VMID) time.Time { return ic.phases[id].at }

// markDue records whether a freed VM waits only for the hosts' inventories. It returns since
// when it has, or the zero time.
func (ic *inventoryCache) markDue(id haven.VMID, due bool) time.Time {
	phase := ic.phases[id]
	if !due {
		phase.due = time.Time{}
	} else if phase.due.IsZero() {
		phase.due = ic.now
	}
	ic.phases[id] = phase
	return phase.due
}

// lastAtOwner returns when a VM was last seen on its owner, or the zero time.
func (ic *inventoryCache) lastAtOwner(id haven.VMID) time.Time { return ic.atOwner[id] }

func (ic *inventoryCache) markAtOwner(id haven.VMID) { ic.atOwner[id] = ic.now }

// queryDone stores a host's inventory, unless a newer one is stored.
func (ic *inventoryCache) queryDone(act Ask, d Done) {
	if d.Err == nil && d.Inventory != nil && d.Inventory.Host == act.Host && !d.Begun.Before(ic.replies[act.Host].asked) {
		ic.replies[act.Host] = answer{*d.Inventory, d.Begun}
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
func (pl *placer) diskState(host haven.HostID, disk string) (diskSight, bool) {
	check, known := pl.disks.seen[host][disk]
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
	fc.end(result)
	return true
}

// endAfterProof ends attempt n of an incident that has a proof, unless it is still in flight.
func (fc *fencer) endAfterProof(in *ledger.Incident, n int) {
	if _, inFlight := fc.inFlight[Fence{Host: in.Host}.Key()]; !inFlight && !fc.endIfFinished(in.ID, n) {
		fc.end(ledger.EndFence{ID: in.ID, N: n, Detail: provedFirst, At: fc.now})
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
