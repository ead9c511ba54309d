package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// At most maxDecisionsPerWindow changes of one host's verdict are recorded within decisionsWindow. A flapping host must not
// fill the log of the whole cluster.
const (
	maxDecisionsPerWindow = 8
	decisionsWindow       = 5 * time.Minute
)

// verdictHistory is what this master has seen of one host's verdicts.
type verdictHistory struct {
	seen       haven.Verdict
	since      time.Time   // since when the verdict has been seen
	changes    int         // since the last record
	recordedAt []time.Time // of the latest records
	recorded   haven.Verdict
}

// recordVerdicts records changes of verdicts (P9). It compares with the ledger, so a new master
// continues where the old one stopped, and a lost record is written again.
func (ih *incidentHandler) recordVerdicts(s *ledger.State) {
	last := map[haven.HostID]haven.Verdict{}
	for _, d := range s.Decisions {
		last[d.Host] = d.To
	}
	var all []ledger.Decision
	for _, id := range ih.hostIDs {
		view, evaluated := ih.in.Hosts[id]
		if !evaluated || view.Verdict == "" {
			continue
		}
		f := ih.verdicts[id]
		if f == nil {
			f = &verdictHistory{}
			ih.verdicts[id] = f
		}
		if was, ok := last[id]; ok {
			f.recorded = was
		}
		if d, ok := ih.verdictChanged(f, view); ok {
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

// verdictChanged returns the record to write if a verdict differs from the recorded one, has lasted
// long enough, and is within the rate limit.
func (ih *incidentHandler) verdictChanged(f *verdictHistory, view HostView) (ledger.Decision, bool) {
	if view.Verdict != f.seen {
		f.seen, f.since = view.Verdict, ih.now
		f.changes++
	}
	if view.Verdict == f.recorded {
		return ledger.Decision{}, false
	}
	// A master that is new, or briefly distrusts its own connectivity, has the verdict unknown for all hosts. Record
	// that only if it lasts.
	if left := ih.cfg.ReportAfter - ih.now.Sub(f.since); view.Verdict == haven.VerdictUnknown && left > 0 {
		ih.wake(left)
		return ledger.Decision{}, false
	}
	f.recordedAt = slices.DeleteFunc(f.recordedAt, func(t time.Time) bool { return ih.now.Sub(t) >= decisionsWindow })
	if len(f.recordedAt) >= maxDecisionsPerWindow {
		return ledger.Decision{}, false
	}
	d := ledger.Decision{
		At: ih.now, Term: ih.in.Term, By: ih.in.Self, From: f.recorded, To: view.Verdict, Why: view.Explanation,
		Evidence: view.Evidence[:min(len(view.Evidence), ledger.MaxDecisionEvidence)], LeftOut: max(0, f.changes-1),
	}
	f.recordedAt = append(f.recordedAt, ih.now)
	f.recorded, f.changes = view.Verdict, 0
	return d, true
}
