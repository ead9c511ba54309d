package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Bounds of what is recorded of one host: a host that changes its face all the
// time must not fill the log of the whole cluster.
const (
	decisionsPer    = 8
	decisionsWindow = 5 * time.Minute
)

// face is what this master has seen of one host's verdicts.
type face struct {
	seen     haven.Verdict
	since    time.Time   // since when it has been as it is
	changes  int         // since the last one that was recorded
	at       []time.Time // of the latest that were recorded
	recorded haven.Verdict
}

// decide records changes of verdicts (P9). What stands in the ledger is compared
// with what is so now, so that a new master goes on where the old one ended, and
// a record that was lost is made again.
func (ih *incidentHandler) decide(s *ledger.State) {
	last := map[haven.HostID]haven.Verdict{}
	for _, d := range s.Decisions {
		last[d.Host] = d.To
	}
	var all []ledger.Decision
	for _, id := range ih.hostIDs {
		view, judged := ih.in.Hosts[id]
		if !judged || view.Verdict == "" {
			continue
		}
		f := ih.verdicts[id]
		if f == nil {
			f = &face{}
			ih.verdicts[id] = f
		}
		if was, ok := last[id]; ok {
			f.recorded = was
		}
		if d, ok := ih.changed(f, view); ok {
			d.Host, d.Boot = id, s.Hosts[id].Boot
			all = append(all, d)
		}
	}
	if len(all) > 0 {
		ih.propose(ledger.RecordDecisions{Decisions: all})
	}
	for id := range ih.verdicts {
		if s.Hosts[id] == nil {
			delete(ih.verdicts, id)
		}
	}
}

// changed says whether a verdict is another one than the recorded one, for long
// enough and not too often.
func (ih *incidentHandler) changed(f *face, view HostView) (ledger.Decision, bool) {
	if view.Verdict != f.seen {
		f.seen, f.since = view.Verdict, ih.now
		f.changes++
	}
	if view.Verdict == f.recorded {
		return ledger.Decision{}, false
	}
	// A master that is new, or cannot trust itself for a moment, knows nothing of
	// anybody; that is no news of each of them.
	if left := ih.cfg.ReportAfter - ih.now.Sub(f.since); view.Verdict == haven.VerdictUnknown && left > 0 {
		ih.wake(left)
		return ledger.Decision{}, false
	}
	f.at = slices.DeleteFunc(f.at, func(t time.Time) bool { return ih.now.Sub(t) >= decisionsWindow })
	if len(f.at) >= decisionsPer {
		return ledger.Decision{}, false
	}
	d := ledger.Decision{
		At: ih.now, Term: ih.in.Term, By: ih.in.Self, From: f.recorded, To: view.Verdict, Why: view.Explanation,
		Evidence: view.Evidence[:min(len(view.Evidence), ledger.MaxDecisionEvidence)], LeftOut: max(0, f.changes-1),
	}
	f.at = append(f.at, ih.now)
	f.recorded, f.changes = view.Verdict, 0
	return d, true
}
