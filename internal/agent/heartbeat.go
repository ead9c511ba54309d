package agent

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/storagebeat"
)

// beat returns the heartbeat that this agent writes to the stores.
func (a *Agent) beat() storagebeat.Beat {
	starting := a.vms.Orders.Starting(0)
	vms, complete := a.watch.Running()
	departed, missed := a.watch.Departed() // Read second, so that it covers every VM that the list lacks.
	for _, id := range starting {
		departed = departed.Without(id)
		if !slices.Contains(vms, id) {
			vms = append(vms, id) // It may run before anybody reads this (P1).
		}
	}
	releasing := a.vms.Responses.StoppingVMs()
	if releasing && a.heartbeat.HungStore() != "" {
		complete = false // A VM that is not in the list may have a write under way (P1).
	}
	master, _ := a.consensus.Master()
	return storagebeat.Beat{
		Term: a.consensus.Term(), Master: master, KnowsLedger: a.ledger.Generation() > 0 || a.consensus.Election.HasLedger(),
		Isolated: a.detect.SelfCheck.Isolated(), Releasing: releasing, Resetting: a.selffence.Resetting(),
		Left: a.report.Leaving(), VMs: vms, Complete: complete,
		Watchdog: a.selffence.Watchdog.InHeartbeat(), Departed: departed, MayDepart: missed,
		Disks:   a.watch.DiskSums(a.d.Boottime()),
		Machine: storagebeat.MachineOf(a.d.UUID, a.d.State),
	}
}

// watchedBeats returns the functions that make one store's heartbeats and that are called after each
// write. The watchdog's deadline counts from a time before the write began.
func (a *Agent) watchedBeats() (content func() storagebeat.Beat, wrote func(storagebeat.Beat)) {
	if a.selffence.Watchdog == nil {
		return a.beat, nil
	}
	var began time.Duration // the content is made right before each write, by one goroutine
	content = func() storagebeat.Beat {
		began = a.d.Boottime()
		return a.beat()
	}
	return content, func(b storagebeat.Beat) { a.selffence.Watchdog.Wrote(began, b) }
}
