// Package recovery decides, on the master, what happens to a host after the detector's verdict, and to the VMs
// that it ran.
//
// It is level-triggered. Every decision is a ledger command, and every action follows from the ledger's state, not
// from an earlier decision. A new master therefore continues wherever the old one stopped: it sees the same ledger
// and starts the same actions, which are idempotent (P7). Numbers such as P7 refer to docs/dev/safety-rules.md.
//
// [Machine] lists the parts. The files of a part share a prefix, such as fence or restart.
package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Machine makes the recovery decisions of one master in one term. It only calls its parts in
// order. Each part owns its state, and lists the other parts that it uses. None keeps anything
// that a new master cannot learn again from the ledger and from reports.
type Machine struct {
	*stepContext

	// Where VMs are, and where they could go.
	inventories *inventoryCache
	locations   *vmLocator
	writers     *writerTracker
	claims      *claimTracker
	placement   *placer

	// Hosts.
	incidents *incidentHandler
	fencing   *fencer
	cuts      *cutter
	responses *responder
	hardware  *hardwareWatcher

	// VMs.
	protection   *protector
	records      *recorder
	overrides    *overrideSweeper
	revisions    *reviser
	monitor      *vmMonitor
	remediations *remediator
	restarts     *restarter
	migrations   *migrator
	shutdowns    *shutdownHandler
	verifier     *guestVerifier

	alerts        *alerter
	networkAlerts *networkAlerter
	diskAlerts    *diskAlerter
	spaceAlerts   *spaceAlerter
	guestAlerts   *guestAlerter
}

// New returns a machine for a master that has just been elected.
func New(cfg Config) *Machine {
	sc := newStepContext(cfg)
	m := &Machine{stepContext: sc, inventories: newInventoryCache(sc), fencing: newFencer(sc), alerts: newAlerter(sc)}
	m.networkAlerts = &networkAlerter{stepContext: sc, open: map[haven.HostID]*networkAlert{}}
	m.diskAlerts = &diskAlerter{stepContext: sc, open: map[haven.HostID]*diskAlert{}}
	m.spaceAlerts = &spaceAlerter{stepContext: sc, open: map[string]spaceAlert{}}
	m.guestAlerts = newGuestAlerter(sc)
	m.hardware = &hardwareWatcher{stepContext: sc}
	m.verifier = &guestVerifier{stepContext: sc, guests: map[haven.VMID]*guestProgress{}}
	m.cuts = newCutter(sc, m.fencing, m.inventories)
	m.locations = newVMLocator(sc, m.inventories)
	m.claims = &claimTracker{stepContext: sc, inventories: m.inventories, locations: m.locations, seen: map[haven.VMID]seenClaim{}}
	m.writers = &writerTracker{stepContext: sc, unlisted: map[haven.VMID]time.Time{}}
	m.placement = newPlacer(sc, func(vm *ledger.VM) int { return m.responses.stopRequests(vm) })
	m.responses = newResponder(sc, m.inventories, m.locations, m.placement)
	m.remediations = newRemediator(sc, m.locations, m.placement)
	m.migrations = newMigrator(sc, m.inventories, m.locations, m.placement, m.responses,
		func(vm *ledger.VM) bool { return m.shutdowns.shutdownRequested(vm) })
	m.shutdowns = newShutdownHandler(sc, m.inventories, m.migrations)
	m.incidents = newIncidentHandler(sc, m.inventories, m.fencing, m.responses, m.shutdowns)
	m.protection = newProtector(sc, m.inventories, m.locations, m.migrations)
	m.records = &recorder{stepContext: sc, progress: map[haven.VMID]*recordProgress{}, sources: map[haven.VMID]listing{}}
	m.overrides = &overrideSweeper{stepContext: sc, awaySince: map[haven.HostID]time.Time{}}
	m.monitor = newVMMonitor(sc, m.inventories, m.locations, m.responses, m.remediations, m.shutdowns)
	m.revisions = newReviser(sc, m.inventories, m.locations)
	m.restarts = newRestarter(sc, m.inventories, m.revisions, m.locations, m.placement, m.migrations)
	m.restarts.disks = &diskGuard{stepContext: sc, inventories: m.inventories, writers: m.writers}
	return m
}

// SetConfig replaces the configuration from the next step on. Actions in flight go on.
func (m *Machine) SetConfig(cfg Config) { m.cfg = cfg }

// Step runs one round of decisions. It only reads the state. The caller commits the commands, starts the actions,
// and calls Step again when something has changed.
func (m *Machine) Step(s *ledger.State, in Input) Output {
	m.now = in.Now
	m.in = in
	m.out = Output{Wake: time.Second}
	clear(m.awaited)
	clear(m.knownHosts)
	m.foundCutOffHosts = nil
	if m.firstStep.IsZero() {
		m.firstStep = m.now
	}
	m.hostIDs, m.vmIDs = sortedKeys(m.hostIDs, s.Hosts), sortedKeys(m.vmIDs, s.VMs)
	m.hostsWithFaults = hostsLacking(in)
	m.cuts.maskStaleCopies(s)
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
	m.incidents.advanceAllProved(s)
	m.protection.dropManaged(s)
	m.protection.noteStranded(s)
	m.protection.step(s)
	m.locations.findCopies(s)
	m.revisions.step(s)
	m.writers.step(s)
	m.claims.step(s)
	for _, id := range m.vmIDs {
		m.protection.clearStale(s, s.VMs[id])
		m.stepVM(s, s.VMs[id])
	}
	m.protection.stepTracked(s)
	m.protection.clearStaleOfRecorded(s)
	m.records.step(s)
	m.monitor.noteListed(s)
	m.overrides.step(s)
	m.placement.checkDisks(s)
	m.locations.reportUnprotectedDuplicates(s)
	m.restarts.step(s)
	m.migrations.beginAll(s)
	m.shutdowns.shutDownAll(s)
	m.hardware.step(s)
	m.incidents.recordVerdicts(s)
	m.alerts.watchHolds(s)
	m.alerts.announceInterventions(s)
	m.alerts.watchDisarm(s)
	m.alerts.watchFirmware(s)
	m.networkAlerts.step(s)
	m.diskAlerts.step(s)
	m.spaceAlerts.step(s)
	m.guestAlerts.step(s)
	m.verifier.step(s)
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

// handleDone passes the result of an action to the part that started it. The action may be from an earlier term of
// this master, because actions keep running across a re-election.
func (m *Machine) handleDone(s *ledger.State, d Done) {
	began, inFlight := m.inFlight[d.Action.Key()]
	mine := inFlight && !d.Begun.Before(began)
	if mine {
		delete(m.inFlight, d.Action.Key())
	}
	switch act := d.Action.(type) {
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
	case Cut:
		m.cuts.cutDone(s, act, d)
	case StopStale:
		m.cuts.stopStaleDone(s, act, d)
	case Readmit:
		m.cuts.readmitDone(s, act, d)
	case HandOver:
		m.inventories.handOverDone(d)
	case Blink:
		m.fencing.blinkDone(s, act, d)
	case ListVMs:
		m.inventories.queryDone(act, d)
	case SendOrder:
		m.restarts.sendDone(s, act, d)
	case FetchDefinition:
		m.protection.fetchDone(s, act, d)
	case CopyDefinition:
		m.records.copyDone(s, act, d)
	case Revise:
		if mine {
			m.revisions.reviseDone(s, act, d)
		}
	case DisableAutostart:
		m.protection.disableAutostartDone(act, d)
	case Stop:
		m.responses.stopDone(s, act, d)
	case Remediate:
		m.remediations.remediationDone(s, act, d)
	case CheckDisks:
		m.placement.diskCheckDone(act, d)
	case CheckMigration:
		m.migrations.checkDone(s, act)
	case Move:
		m.migrations.moveDone(s, act, d)
	case FinishMigration:
		m.migrations.finishDone(s, act, d)
	case ShutDown:
		m.shutdowns.shutDownDone(s, act, d)
	}
}

// stepHost advances one host.
func (m *Machine) stepHost(s *ledger.State, h *ledger.Host) {
	trackSince(m.healthySince, h.ID, m.in.Hosts[h.ID].Verdict == haven.VerdictHealthy, m.now)
	m.responses.trackStorageLoss(h.ID)
	m.incidents.step(s, h)
	m.cuts.step(s, h)
	m.incidents.endOpenBoots(h)
	m.protection.clearUnswept(s, h)
}

// prune drops the state kept for VMs, incidents and requests that no longer exist.
func (m *Machine) prune(s *ledger.State) {
	for _, id := range m.inventories.pruneRemovedVMs(s) {
		delete(m.holdRefreshed, id)
		m.locations.pruneLocation(id)
		m.monitor.pruneListing(id)
		m.protection.pruneDevices(id)
		m.remediations.pruneRemediation(id)
	}
	m.restarts.pruneOrders(s)
	m.incidents.pruneIncidents(s)
	m.fencing.pruneAttempts(s)
	m.fencing.prunePowerOns(s)
	m.cuts.pruneHosts(s)
	m.responses.pruneStops()
	m.protection.pruneFetches()
	m.revisions.pruneResults(s)
	m.migrations.pruneMigrations(s)
}

// stepVM advances one VM that has an owner or is being started. VMs that need a new host are left to the
// restarter.
func (m *Machine) stepVM(s *ledger.State, vm *ledger.VM) {
	if stopExpired(vm, m.in) {
		m.propose(ledger.WithdrawStop{VM: vm.ID, At: vm.Stop.At})
	}
	if vm.Phase == ledger.PhaseOwned && vm.OpenMigration() != nil {
		m.migrations.follow(s, vm) // The two ends report at different times, so both may seem to have it.
		return
	}
	if m.locations.runsTwice(s, vm) || m.writers.sharesDisk(s, vm) || m.claims.adoptIfStarted(s, vm) {
		return
	}
	switch vm.Phase {
	case ledger.PhaseOwned:
		m.monitor.step(s, vm)
	case ledger.PhaseOrdered:
		m.restarts.followOrder(s, vm)
	case ledger.PhaseFreed: // The restarter handles all of them together.
	}
}
