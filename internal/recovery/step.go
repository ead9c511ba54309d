package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// stepContext is all that the parts of a Machine share: the configuration, the input and
// output of the current step, and the actions in flight.
type stepContext struct {
	cfg Config

	// These are set at the start of each step.
	now             time.Time
	in              Input
	out             Output
	hostIDs         []haven.HostID                   // in the ledger, sorted
	vmIDs           []haven.VMID                     // in the ledger, sorted
	hostsWithFaults []haven.HostID                   // hosts that do not meet the needs of some VM, or have a storage fault
	awaited         map[Timer]bool                   // the timers in out.Timers, with Until left zero
	knownHosts      map[haven.HostID]*knowledge.Host // see known
	// foundCutOffHosts is nil until cutOffHosts is called.
	foundCutOffHosts *cutOffHosts

	// These last from step to step.
	firstStep     time.Time
	inFlight      map[string]time.Time // when each unfinished action began, by its key
	healthySince  map[haven.HostID]time.Time
	holdRefreshed map[haven.VMID]time.Time // when the detail of a VM's hold was last written
	suspectHosts  []haven.HostID           // see hardware.Tracker.Suspects
}

func newStepContext(cfg Config) *stepContext {
	return &stepContext{
		cfg:           cfg,
		awaited:       map[Timer]bool{},
		knownHosts:    map[haven.HostID]*knowledge.Host{},
		inFlight:      map[string]time.Time{},
		healthySince:  map[haven.HostID]time.Time{},
		holdRefreshed: map[haven.VMID]time.Time{},
	}
}

// refreshHoldEvery is how outdated the detail of a VM's hold may get while its reason stays the
// same. Details change often, as hosts and free memory come and go.
const refreshHoldEvery = 5 * time.Minute

func (sc *stepContext) propose(c ...ledger.Command) { sc.out.Commands = append(sc.out.Commands, c...) }

// begin starts an action, unless one with the same key is in flight. It reports whether it did.
func (sc *stepContext) begin(a Action) bool {
	if _, inFlight := sc.inFlight[a.Key()]; inFlight {
		return false
	}
	sc.inFlight[a.Key()] = sc.now
	sc.out.Actions = append(sc.out.Actions, a)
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

// known returns what is known about a host of the ledger. It is built once in each step.
func (sc *stepContext) known(h *ledger.Host) *knowledge.Host {
	k := sc.knownHosts[h.ID]
	if k == nil {
		view := sc.in.Hosts[h.ID]
		k = view.Known(h, sc.now, sc.cfg.DarkAfter)
		sc.knownHosts[h.ID] = k
	}
	return k
}

// currentInventory returns the inventory that a host reports now; see HostView.CurrentInventory.
func (sc *stepContext) currentInventory(host haven.HostID) haven.Inventory {
	return sc.in.Hosts[host].CurrentInventory()
}

// lastInventory returns the inventory in a host's last report, however old.
func (sc *stepContext) lastInventory(host haven.HostID) haven.Inventory {
	return sc.in.Hosts[host].LastInventory()
}

// holdIncident records why an incident cannot advance, once for each reason.
func (sc *stepContext) holdIncident(in *ledger.Incident, hold haven.Hold) {
	if in.Hold.Reason == hold.Reason {
		return
	}
	if hold.Reason != "" {
		hold.Since = sc.now
	}
	note := ledger.NoteIncident{ID: in.ID, Hold: &hold, Entry: sc.entry(nil, "")}
	if hold.Reason != "" {
		note.Entry = sc.entry(nil, "recovery paused: %s", plain.HoldClause(hold))
		sc.notice(Notice{
			Kind: "held", Alarm: true, Host: in.Host, Incident: in.ID, Hold: hold.Reason, DedupKey: hold.Reason,
			Text: plain.WithSubject(in.Host, plain.HoldClause(hold)),
		})
	}
	sc.propose(note)
}

// holdVM records why a VM waits, once for each reason, and refreshes the detail now and then.
func (sc *stepContext) holdVM(vm *ledger.VM, hold haven.Hold) {
	if vm.Hold.Reason == hold.Reason {
		sc.refreshHold(vm, hold)
		return
	}
	delete(sc.holdRefreshed, vm.ID)
	if hold.Reason != "" {
		hold.Since = sc.now
	}
	if hold.Reason != "" && hold.Reason != haven.HoldHostShutDown { // HoldHostShutDown is announced once for the whole host.
		sc.notice(Notice{
			Kind: "vm-held", Alarm: hold.Reason != haven.HoldActionNone, VM: vm.ID, Host: vm.Owner,
			Hold: hold.Reason, DedupKey: hold.Reason, Text: plain.WithSubject(vm.Name, plain.HoldClause(hold)),
		})
	}
	sc.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
}

// refreshHold updates the detail of a hold whose reason is unchanged.
func (sc *stepContext) refreshHold(vm *ledger.VM, hold haven.Hold) {
	last, known := sc.holdRefreshed[vm.ID]
	if !known {
		sc.holdRefreshed[vm.ID] = sc.now
	}
	if !known || hold.Detail == vm.Hold.Detail || sc.now.Sub(last) < refreshHoldEvery {
		return
	}
	sc.holdRefreshed[vm.ID], hold.Since = sc.now, vm.Hold.Since
	sc.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
}

// trackSince records in the map since when a condition has been true for a host, and deletes the entry if it is
// false.
func trackSince(since map[haven.HostID]time.Time, host haven.HostID, holds bool, now time.Time) {
	if !holds {
		delete(since, host)
	} else if since[host].IsZero() {
		since[host] = now
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
