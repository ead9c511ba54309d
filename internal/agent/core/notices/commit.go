package notices

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// Commit commits commands as [consensus.Node.Commit] does, and sends the notices once the ledger has accepted
// at least one command. The log entry may be applied after Commit has returned an error, even under the next
// master. This agent still sends the notices then, because the next master will not repeat the decision.
// A notice is sent at once if there are no commands, or if it does not depend on them (see isObservation).
func (ns *Sender) Commit(ctx context.Context, cmds []ledger.Command, notices ...recovery.Notice) ([]error, error) {
	b := &batch{cmds: cmds, begun: time.Now()}
	for _, n := range notices {
		if len(cmds) == 0 || isObservation(n) {
			ns.Publish(n)
		} else {
			b.notices = append(b.notices, ns.prepare(n))
		}
	}
	if len(b.notices) == 0 {
		return ns.d.Consensus.Commit(ctx, cmds...)
	}
	defer b.commitReturned.Store(true)
	return ns.d.Consensus.CommitThen(ctx, cmds, func(results []error) { ns.sendApplied(b, results) })
}

// isObservation reports whether a notice states a fact that holds whether or not the accompanying commands are
// committed. The master raises such a notice only once, so it would be lost if it waited for a commit that fails.
func isObservation(n recovery.Notice) bool {
	switch n.Kind {
	case recovery.KindActionRequired, "awaits-release", "brake-holds", "hold-lasts", "hold-over", "disarm-pending", "disarmed",
		"fence-device-mismatch", "storage-cut-failed", "readmit-failed", "blink", "power-on-failed", "power-on-over", "power-on-withheld",
		"host-network-lost", "host-network-back", "vm-network-lost", "vm-disk-errors", "vm-disk-errors-over",
		"vm-storage-low", "vm-storage-low-over",
		"runs-twice", "vm-autostart-waits", "vm-firmware-replaced":
		return true
	case "held":
		return n.DedupKey == "not-in-service"
	case "vm-failed": // A cloud manager's guest cannot be resumed, or keeps crashing.
		return n.DedupKey == "resume" || (n.Incident == "" && n.Advice != "")
	}
	return false
}

// batch is the commands of one commit, and their notices.
type batch struct {
	cmds           []ledger.Command
	notices        []prepared
	begun          time.Time
	commitReturned atomic.Bool // set once Commit has returned
}

// sendApplied sends the notices of a batch, given the ledger's results for its first commands.
// If the results are unknown, it sends only the alarms: a superfluous one is better than a lost one.
func (ns *Sender) sendApplied(b *batch, results []error) {
	if len(results) == len(b.cmds) && !slices.Contains(results, nil) {
		return
	}
	unopened := map[haven.IncidentID]bool{} // The ledger rejects a second incident for one host.
	for i, cmd := range b.cmds {
		if open, ok := cmd.(ledger.OpenIncident); ok && (results == nil || (i < len(results) && results[i] != nil)) {
			ns.view(func(s *ledger.State) { unopened[open.ID] = s.Incidents[open.ID] == nil })
		}
	}
	ns.lateMu.Lock()
	defer ns.lateMu.Unlock()
	maps.DeleteFunc(ns.sentLate, func(_ string, at time.Time) bool { return time.Since(at) > consensus.AwaitEntryTimeout })
	due := slices.DeleteFunc(b.notices, func(p prepared) bool {
		// A decision that was made again while its first commit was under way has the same notice.
		repeated := !ns.sentLate[p.event.ID].Before(b.begun)
		return repeated || unopened[p.event.Incident] || (results == nil && !p.alarm)
	})
	for _, p := range due {
		if b.commitReturned.Load() {
			ns.sentLate[p.event.ID] = time.Now()
		}
		ns.deliver(p)
	}
}
