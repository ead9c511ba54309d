package agent

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven/storagebeat"
)

func (a *Agent) snapshots() []storagebeat.Snapshot {
	all := make([]storagebeat.Snapshot, 0, len(a.monitors))
	for _, m := range a.monitors {
		all = append(all, m.Snapshot())
	}
	return all
}

// glance is snapshots for who asks many times a second, and keeps no view after done.
func (a *Agent) glance() (snaps []storagebeat.Snapshot, done func()) {
	kept, _ := a.glances.Get().(*[]storagebeat.Snapshot)
	if kept == nil {
		kept = new(make([]storagebeat.Snapshot, len(a.monitors)))
	}
	snaps = *kept
	for i, m := range a.monitors {
		snaps[i] = m.SnapshotOver(snaps[i].Hosts)
	}
	return snaps, func() { a.glances.Put(kept) }
}

// beat is what this agent writes to the stores.
func (a *Agent) beat() storagebeat.Beat {
	starting := a.starting(0)
	vms, whole := a.watch.running()
	departed, missed := a.watch.departed() // After the list: who is not in that any more is known to have left.
	for _, id := range starting {
		departed = departed.Without(id)
		if !slices.Contains(vms, id) {
			vms = append(vms, id) // It may run before anybody reads this (P1).
		}
	}
	releasing := a.stoppingVMs()
	if releasing && a.hungStore() != "" {
		whole = false // A VM that is not in the list may have a write under way (P1).
	}
	master, _ := a.master()
	return storagebeat.Beat{
		Term: a.term(), Master: master, KnowsLedger: a.ledger.Generation() > 0 || a.election.HasLedger(),
		Isolated: a.saysIsolated(), Releasing: releasing, Resetting: a.resetting(), Left: a.leaving(), VMs: vms, Complete: whole,
		Watchdog: a.dog.inBeat(), Departed: departed, MayDepart: missed,
	}
}

// ledgerSeen tells of signs that a ledger exists somewhere.
func (a *Agent) ledgerSeen() string {
	if id := a.cluster.KnowsLedger(); id != "" {
		return fmt.Sprintf("host %s knows one", id)
	}
	for _, s := range a.snapshots() {
		for _, h := range s.Hosts {
			if h.Host != a.d.Host && h.Agent.Seen && h.Agent.Beat.KnowsLedger {
				return fmt.Sprintf("the beat of host %s on store %s says so", h.Host, s.Store)
			}
		}
	}
	return ""
}
