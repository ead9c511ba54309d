package agent

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/storagebeat"
)

// buildHeartbeat returns the heartbeat that this agent writes to the stores.
func (a *Agent) buildHeartbeat() storagebeat.Heartbeat {
	starting := slices.Concat(a.vms.Orders.Starting(0), a.vms.Definitions.AnnouncedStarts())
	vms, complete := a.vmWatcher.Running()
	departed, missed := a.vmWatcher.MigratedAway() // Read after Running, so that a VM that migrates away in between is in one of the lists.
	for _, id := range starting {
		departed = departed.Without(id)
		if !slices.Contains(vms, id) {
			vms = append(vms, id) // A starting VM may be running by the time another host reads this heartbeat (P1).
		}
	}
	releasing := a.vms.Responses.StoppingVMs()
	if releasing && a.heartbeat.HungStore() != "" {
		complete = false // While storage hangs, a VM that was already stopped may still have a write in flight (P1).
	}
	disks := a.vmWatcher.DiskSums(a.d.Boottime())
	disks.Firmware = a.vms.Orders.FirmwareSums()
	master, _ := a.consensus.Master()
	return storagebeat.Heartbeat{
		Term: a.consensus.Term(), Master: master, KnowsLedger: a.ledger.Generation() > 0 || a.consensus.Election.HasLedger(),
		Isolated: a.detect.SelfCheck.Isolated(), Releasing: releasing, Resetting: a.selffence.Resetting(),
		Left: a.report.Leaving(), PoweringOff: a.report.PoweringOff(), VMs: vms, Complete: complete,
		Watchdog: a.selffence.Watchdog.HeartbeatDeadline(), Departed: departed, MayDepart: missed,
		Disks:   disks,
		Machine: storagebeat.MachineOf(a.d.UUID, a.d.State),
	}
}

// heartbeatCallbacks returns two callbacks for the heartbeat writer of one store. content builds a heartbeat. wrote
// reports the finished write to the watchdog and the storage lease, whose deadlines count from when that heartbeat
// was built. One goroutine calls both, content right before each write.
func (a *Agent) heartbeatCallbacks() (content func() storagebeat.Heartbeat, wrote func(storagebeat.Heartbeat)) {
	var began time.Duration
	var leased lease.Heartbeat
	content = func() storagebeat.Heartbeat {
		began = a.d.Boottime()
		leased = a.selffence.Lease.NextHeartbeat(began)
		b := a.buildHeartbeat()
		b.Lease = leased.Holds
		return b
	}
	return content, func(b storagebeat.Heartbeat) {
		a.selffence.Lease.RecordHeartbeat(b.Store.String(), leased)
		if a.selffence.Watchdog != nil {
			a.selffence.Watchdog.RecordHeartbeat(began, b)
		}
	}
}
