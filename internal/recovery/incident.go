package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// incidentHandler records verdicts, opens an incident for each host in trouble, and takes it
// through confirmation and proof to its close.
type incidentHandler struct {
	*stepContext
	inventories *inventoryCache
	fencing     *fencer
	responses   *responder
	shutdowns   *shutdownHandler

	verdicts map[haven.HostID]*verdictHistory
	// troubledSince is since when a host's verdict has warranted an incident.
	troubledSince map[haven.HostID]time.Time
	// troubledBoot is the boot that troubledSince is about.
	troubledBoot map[haven.HostID]haven.BootID
	// rebootedSince is since when a host's helper has run in a boot that has not registered.
	rebootedSince map[haven.HostID]time.Time
	// watchdogRefreshed is when the watchdog status in an incident's hold was last updated.
	watchdogRefreshed map[haven.IncidentID]time.Time
}

func newIncidentHandler(
	sc *stepContext, inventories *inventoryCache, fencing *fencer,
	responses *responder, shutdowns *shutdownHandler,
) *incidentHandler {
	return &incidentHandler{
		stepContext:       sc,
		inventories:       inventories,
		fencing:           fencing,
		responses:         responses,
		shutdowns:         shutdowns,
		verdicts:          map[haven.HostID]*verdictHistory{},
		troubledSince:     map[haven.HostID]time.Time{},
		troubledBoot:      map[haven.HostID]haven.BootID{},
		rebootedSince:     map[haven.HostID]time.Time{},
		watchdogRefreshed: map[haven.IncidentID]time.Time{},
	}
}

// step opens or advances the incident of one host.
func (ih *incidentHandler) step(s *ledger.State, h *ledger.Host) {
	view, evaluated := ih.in.Hosts[h.ID]
	evaluated = evaluated && view.Boot == h.Boot
	if ih.troubledBoot[h.ID] != h.Boot { // A new boot is suspect until its first report is evaluated.
		ih.troubledBoot[h.ID] = h.Boot
		delete(ih.troubledSince, h.ID)
	}
	trackSince(ih.troubledSince, h.ID, warrantsIncident(view.Verdict), ih.now)
	ih.trackReboot(h, view)
	if evaluated {
		ih.recordShutOff(s, h, view)
	}
	in := s.Incidents[h.Incident]
	if in == nil {
		if evaluated && !h.HasProof() {
			ih.openIncident(s, h, view)
		}
		return
	}
	switch in.Step {
	case haven.StepSuspected, haven.StepConfirmed, haven.StepFencing:
		if evaluated {
			ih.advance(s, h, in, view)
		}
	case haven.StepProved, haven.StepPlacing, haven.StepRestarting, haven.StepClosed: // see advanceAllProved
	}
}

// advanceAllProved advances the incidents that have a proof. A host that came back and failed again may have several,
// because each incident stays open until its VMs run again.
func (ih *incidentHandler) advanceAllProved(s *ledger.State) {
	for _, in := range s.OpenIncidents() {
		switch in.Step {
		case haven.StepProved, haven.StepPlacing, haven.StepRestarting:
			ih.advanceProved(s, in)
		case haven.StepSuspected, haven.StepConfirmed, haven.StepFencing, haven.StepClosed:
		}
	}
}

// openIncident opens an incident if the verdict warrants one.
func (ih *incidentHandler) openIncident(s *ledger.State, h *ledger.Host, view HostView) {
	if !warrantsIncident(view.Verdict) {
		return
	}
	// Count from this master's first bad verdict, not from the suspicion: a new master may itself have been cut off
	// before, and a host that has only lost its storage is never suspected.
	lasted := ih.now.Sub(ih.troubledSince[h.ID])
	if !view.Verdict.Actionable() && lasted < ih.cfg.ReportAfter && !ih.agentOverdue(h) {
		ih.wake(ih.cfg.ReportAfter - lasted)
		return
	}
	id := ih.incidentID(s, h)
	ih.propose(ledger.OpenIncident{
		ID: id, Host: h.ID, Boot: h.Boot, Verdict: view.Verdict, SuspectedAt: ih.suspectedAt(s, view),
		Entry: ih.entry(view.Evidence, "%s: %s", plain.Verdict(view.Verdict), view.Explanation),
	})
	ih.notice(Notice{Kind: "incident-opened", Alarm: true, Host: h.ID, Incident: id, Title: plain.HostIs(h.ID, view.Verdict, ""), Text: plain.HostIs(h.ID, view.Verdict, view.Explanation)})
	ih.applyVerdict(s, h, &ledger.Incident{ID: id, Host: h.ID, Boot: h.Boot, Step: haven.StepSuspected, Verdict: view.Verdict}, view)
}

// warrantsIncident reports whether a verdict warrants an incident.
func warrantsIncident(v haven.Verdict) bool {
	switch v {
	case haven.VerdictHealthy, haven.VerdictUnknown, haven.VerdictStopped, haven.VerdictShutdown:
		return false
	case haven.VerdictSuspect, haven.VerdictStorageLost, haven.VerdictIsolated, haven.VerdictPartitioned,
		haven.VerdictAgentDown, haven.VerdictUnreachable, haven.VerdictFailed, haven.VerdictDead:
	}
	return true
}

// incidentID returns an ID that is short enough to type: day, time and host.
func (ih *incidentHandler) incidentID(s *ledger.State, h *ledger.Host) haven.IncidentID {
	base := haven.IncidentID(fmt.Sprintf("%s-%s", ih.now.UTC().Format("0102-150405"), h.ID))
	id := base
	for n := 2; s.Incidents[id] != nil; n++ {
		id = haven.IncidentID(fmt.Sprintf("%s-%d", base, n))
	}
	return id
}

// advance advances an incident that has no proof yet.
func (ih *incidentHandler) advance(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	ih.refreshWatchdogHold(in, view)
	proof, proved := ih.fencing.unrecordedProof(in.ID)
	if proved {
		ih.propose(proof)
		ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: in.Host, Incident: in.ID, Text: plain.ProofAnnouncement(proof.Proof)})
		ih.wake(time.Millisecond)
	}
	ih.fencing.recordBMCOutage(s, in, view)
	if attempt, pending := in.PendingAttempt(); pending {
		if ih.fencing.endIfFinished(in.ID, attempt.N) {
			return
		}
		if view.Verdict == haven.VerdictDead {
			ih.proveByPower(h, in, view)
			return
		}
		if ih.proveWithoutDevice(s, h, in, view) {
			return
		}
		// This may resume a previous master's attempt. That is safe, because fencing reads the power state first.
		ih.begin(Fence{Incident: in.ID, N: attempt.N, Host: in.Host, Boot: in.Boot})
		return
	}
	if proved {
		return
	}
	if view.Verdict == haven.VerdictHealthy {
		ih.closeIfHealthy(h, in)
		return
	}
	if view.Verdict != in.Verdict {
		ih.propose(ledger.NoteIncident{
			ID: in.ID, Verdict: view.Verdict, Step: ih.revertedStep(in, view),
			Entry: ih.entry(view.Evidence, "now %s: %s", plain.Verdict(view.Verdict), view.Explanation),
		})
		ih.notice(Notice{Kind: "verdict-changed", Host: h.ID, Incident: in.ID, DedupKey: string(view.Verdict), Title: plain.HostIs(h.ID, view.Verdict, ""), Text: plain.HostIs(h.ID, view.Verdict, view.Explanation)})
	}
	if ih.proveWithoutDevice(s, h, in, view) || ih.proveByBoot(h, in, view) {
		return
	}
	if view.Verdict == haven.VerdictAgentDown && view.Dump.Writing && view.Hold.Reason == "" {
		view.Hold = writingDump(h) // A crash kernel answers on the network.
	}
	if view.Verdict == haven.VerdictAgentDown && len(vmsOn(s, h)) > 0 {
		ih.inventories.handOver(s)
	}
	ih.applyVerdict(s, h, in, view)
	ih.responses.respond(s, h, in, view)
	if view.Verdict == haven.VerdictFailed && in.Step != haven.StepSuspected {
		ih.fencing.fence(s, h, in, view)
	}
}

// revertedStep returns the step to which a new verdict sets an incident back, if any. A host that
// shows activity before anything was done to it is only suspected.
func (ih *incidentHandler) revertedStep(in *ledger.Incident, view HostView) haven.Step {
	if in.Step == haven.StepConfirmed && !view.Verdict.Actionable() {
		return haven.StepSuspected
	}
	return ""
}

// applyVerdict confirms an incident whose verdict is actionable, or records what holds it.
func (ih *incidentHandler) applyVerdict(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	switch view.Verdict {
	case haven.VerdictDead:
		ih.proveByPower(h, in, view)
	case haven.VerdictFailed:
		if in.Step == haven.StepSuspected {
			ih.propose(ledger.NoteIncident{
				ID: in.ID, Step: haven.StepConfirmed, Verdict: view.Verdict,
				Entry: ih.entry(view.Evidence, "failure detected: %s", view.Explanation),
			})
			ih.wake(time.Millisecond)
		}
	default:
		if !ih.responses.ownsHold(s, h, in, view) && !keepsHold(s, in, view) {
			ih.holdIncident(in, view.Hold)
		}
	}
}

// closeIfHealthy closes the incident of a host that has been healthy for long enough.
func (ih *incidentHandler) closeIfHealthy(h *ledger.Host, in *ledger.Incident) {
	if h.HasCutOrStaleCopies() { // Its readmission is part of the incident, and has a hold of its own.
		ih.holdIncident(in, haven.Hold{})
		return
	}
	if left := ih.cfg.ReturnAfter - ih.now.Sub(ih.healthySince[h.ID]); left > 0 {
		ih.wake(left)
		return
	}
	outcome := "host is healthy again"
	if in.PartialProof != nil {
		outcome = fmt.Sprintf("host is healthy again and has no stale copies; %s had been fenced on it", plain.Count(len(in.VMs), "VM"))
	} else if len(in.Attempts) > 0 {
		outcome = "host is healthy again; fencing was cancelled"
	}
	ih.propose(ledger.CloseIncident{ID: in.ID, Outcome: outcome, Entry: ih.entry(nil, "incident closed: %s", outcome)})
	ih.notice(Notice{Kind: "incident-closed", Host: h.ID, Incident: in.ID, Text: plain.WithSubject(h.ID, outcome)})
}

// wasMigrating reports whether a VM is in a migration, or its last one ended with the VM on neither host.
func wasMigrating(vm *ledger.VM) bool {
	return vm.InAnyMigration() || (vm.Migration != nil && vm.Migration.Result == ledger.MoveLost)
}

// advanceProved follows the VMs of a proved incident until each runs again, and then closes it.
func (ih *incidentHandler) advanceProved(s *ledger.State, in *ledger.Incident) {
	if attempt, pending := in.PendingAttempt(); pending {
		ih.fencing.endAfterProof(in, attempt.N)
		return
	}
	var waiting, ordered, running, locked int
	for _, id := range in.VMs {
		vm := s.VMs[id]
		switch {
		case vm == nil, vm.StoppedBeforeRestart(in.ID):
		case vm.Phase == ledger.PhaseOwned:
			running++
		case vm.Incident != in.ID || vm.Desired != ledger.DesiredRunning: // It belongs to another incident, or should not run.
		case vm.Phase == ledger.PhaseFreed && s.PolicyOf(vm).Priority == haven.PriorityOff: // Its policy forbids a restart.
		case wasMigrating(vm) && vm.MayRunOutsideCluster(): // It may run outside the cluster. The VM's own hold reports that, and may last long.
		case vm.Phase == ledger.PhaseFreed:
			waiting++
			if vm.Hold.Reason == haven.HoldLocked {
				locked++
			}
		default:
			ordered++
		}
	}
	// The power-on waits for the cloud manager, because a host that boots too early would race with the evacuation of
	// its guests.
	staysOpen := ih.awaitsTakeover(s, in) || ih.fencing.powerOn(s, in, waiting, ordered)
	switch {
	case waiting+ordered == 0 && staysOpen:
	case waiting+ordered == 0:
		outcome := plain.Count(len(in.VMs), "VM") + " restarted"
		switch {
		case len(in.VMs) == 0:
			outcome = "it ran no protected VMs"
		case running < len(in.VMs):
			outcome = fmt.Sprintf("%d of %s restarted; the rest failed again, were stopped, may run outside the cluster or are set not to restart", running, plain.Count(len(in.VMs), "VM"))
		}
		outcome = withLeftOff(s, in, withGuests(in, outcome))
		ih.propose(ledger.CloseIncident{ID: in.ID, Outcome: outcome, Entry: ih.entry(nil, "incident closed: %s", outcome)})
		ih.notice(Notice{Kind: "incident-closed", Host: in.Host, Incident: in.ID, Text: plain.WithSubject(in.Host, outcome)})
	case waiting > 0 && waiting == locked && in.Step == haven.StepRestarting: // two lines for each retry would flood the timeline
	case waiting > 0 && in.Step != haven.StepPlacing:
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepPlacing, Entry: ih.entry(nil, "%d %s a new host", waiting, plain.SingularOrPlural(waiting, "VM needs", "VMs need"))})
	case waiting == 0 && in.Step != haven.StepRestarting:
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepRestarting, Entry: ih.entry(nil, "%d %s being started", ordered, plain.SingularOrPlural(ordered, "VM is", "VMs are"))})
	}
}

// watchdogHoldEvery is the least time between two updates of a hold, because each is a log entry.
const watchdogHoldEvery = 5 * time.Second

// refreshWatchdogHold updates the watchdog status in a hold when it has changed, so that nobody
// waits for a proof that cannot come, or confirms by hand what will soon be proved (P9).
func (ih *incidentHandler) refreshWatchdogHold(in *ledger.Incident, view HostView) {
	hold := in.Hold
	was := hold.Watchdog
	at := strings.LastIndex(hold.Detail, was)
	switch {
	case was == "" || at < 0: // The hold does not mention the watchdog.
		return
	case view.Watchdog == "" || view.Watchdog == was: // There is no new status.
		return
	case view.WatchdogProof != nil: // The proof is about to end the hold.
		return
	}
	if last, ok := ih.watchdogRefreshed[in.ID]; ok && ih.now.Sub(last) < watchdogHoldEvery {
		ih.wake(watchdogHoldEvery - ih.now.Sub(last))
		return
	}
	ih.watchdogRefreshed[in.ID] = ih.now
	hold.Detail, hold.Watchdog = hold.Detail[:at]+view.Watchdog+hold.Detail[at+len(was):], view.Watchdog
	ih.propose(ledger.NoteIncident{ID: in.ID, Hold: &hold, Entry: ih.entry(nil, "")})
}

func (ih *incidentHandler) pruneIncidents(s *ledger.State) {
	for id := range ih.watchdogRefreshed {
		if in := s.Incidents[id]; in == nil || !in.Open() {
			delete(ih.watchdogRefreshed, id)
		}
	}
}

// suspectedAt returns when a host fell silent. If an earlier master still recorded verdicts after that time and
// opened no incident, then this agent was cut off, not the host. The result is then no earlier than this master's
// first step.
func (ih *incidentHandler) suspectedAt(s *ledger.State, view HostView) time.Time {
	at := ih.now.Add(-view.SuspectedFor)
	if slices.ContainsFunc(s.Decisions, func(d ledger.Decision) bool { return d.Term != ih.in.Term && d.At.After(at) }) {
		return later(at, ih.firstStep)
	}
	return at
}
