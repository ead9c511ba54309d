package notices

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// A commit that has timed out may still be applied, even under the next master. Nobody makes that
// decision again, so its notices wait here until the ledger has it.
const (
	pendingFor = time.Hour
	maxPending = 1024
)

type pendingNotice struct {
	Prepared
	recorded func(*ledger.State) bool
	since    time.Time
}

// Send counts, logs and sends the notices of one commit. Those about an incident wait until the ledger
// has it, if the commit failed or was to open it: the ledger rejects a second incident for one host.
func (ns *Sender) Send(all []Prepared, committed bool) {
	opens := map[haven.IncidentID]bool{}
	for _, p := range all {
		if p.event.Kind == "incident-opened" {
			opens[p.event.Incident] = true
		}
	}
	var next []pendingNotice
	for _, p := range all {
		id := p.event.Incident
		certain := id == "" || committed && !opens[id]
		next = append(next, pendingNotice{p, func(s *ledger.State) bool { return certain || s.Incidents[id] != nil }, time.Now()})
	}
	ns.sendRecorded(next...)
}

// PublishOnceRecorded publishes the notice of a failed commit if recorded becomes true.
func (ns *Sender) PublishOnceRecorded(n recovery.Notice, recorded func(*ledger.State) bool) {
	ns.sendRecorded(pendingNotice{ns.Prepare(n)[0], recorded, time.Now()})
}

// SendPending sends the waiting notices whose decisions have reached the ledger, as Send also does.
func (ns *Sender) SendPending() { ns.sendRecorded() }

// sendRecorded sends the waiting notices and then the next ones, and keeps those that are not recorded.
func (ns *Sender) sendRecorded(next ...pendingNotice) {
	ns.pendingMu.Lock()
	defer ns.pendingMu.Unlock()
	var kept []pendingNotice
	sentLate := map[string]bool{} // A decision that was made again has the same notice.
	for i, p := range slices.Concat(ns.pending, next) {
		recorded := true
		ns.view(func(s *ledger.State) { recorded = p.recorded(s) })
		switch {
		case sentLate[p.event.ID]:
		case recorded:
			sentLate[p.event.ID] = i < len(ns.pending)
			ns.deliver(p.Prepared)
		case time.Since(p.since) < pendingFor && len(kept) < maxPending:
			kept = append(kept, p)
		}
	}
	ns.pending = kept
}
