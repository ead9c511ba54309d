package agent

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/storagebeat"
)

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

// watchedBeats returns the content of one store's beats, and what is told of those
// that were written: the watchdog counts from a time before each was begun.
func (a *Agent) watchedBeats() (content func() storagebeat.Beat, wrote func(storagebeat.Beat)) {
	if a.dog == nil {
		return a.beat, nil
	}
	var began time.Duration // the content is made right before each write, by one goroutine
	content = func() storagebeat.Beat {
		began = a.d.Boottime()
		return a.beat()
	}
	return content, func(b storagebeat.Beat) { a.dog.wrote(began, b) }
}
