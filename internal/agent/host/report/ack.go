package report

import (
	"time"

	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
)

// ApplyAck applies the master's answer to a report. It returns false if that master has been
// superseded or has not registered this host.
func (rp *Reporter) ApplyAck(ack peer.Ack) bool {
	if err := rp.d.Executor.See(ack.Term); err != nil {
		rp.d.Log.Warn("ignoring the master's response to a report", "master", ack.Master, "error", err)
		return false
	}
	rp.d.Settings.NoteMasterVersion(ack.Master, ack.Settings)
	rp.d.Revoked.CompareWithMaster(ack.Master, ack.RevokedSum)
	rp.d.Heartbeats.Pause(ack.NameContested)
	if ack.Rejected != "" && rp.setRejected(ack.Rejected) {
		rp.d.Log.Error("the master refused to register this host", "reason", ack.Rejected)
	}
	if !ack.Registered {
		return false
	}
	rp.d.Evidence.AddAck(evidence.Ack{From: ack.Master, Boot: rp.d.Consensus.BootOf(ack.Master), At: time.Now(), KeepVMsReason: ack.LeaveRunning})
	rp.d.Evidence.Startup.Merge(time.Now(), ack.Startup)
	if ack.Transition != nil {
		rp.d.Config.Join(*ack.Transition)
	}
	rp.d.Transition.Settle(ack.SettledPaceID)
	rp.d.Heartbeats.UseSlot(ack.Slot)
	rp.setRegistered()
	rp.d.Heartbeats.SetWatched(ack.WatchedHosts)
	rp.d.Health.Conditions.SetWatched(ack.Ready)
	rp.d.Health.Trials.SetWanted(ack.Trials)
	rp.d.Guard.SetMasterChecksum(ack.GuardSum)
	if ack.WantInventory {
		return true // The master lacks the inventory, so its lists of VMs mean nothing yet.
	}
	rp.d.Definitions.SetInstructions(ack.Protected, ack.Recorded, ack.SetAside)
	rp.setPlannedDeparture(ack.Drained, ack.PowersOff)
	return true
}

// Registered reports whether a master has confirmed this host's registration.
func (rp *Reporter) Registered() bool {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.isRegistered
}

func (rp *Reporter) setRegistered() {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	rp.isRegistered, rp.rejected = true, ""
}

// setRejected records a rejection and reports whether the reason is new.
func (rp *Reporter) setRejected(why string) bool {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	news := rp.rejected != why
	rp.rejected, rp.isRegistered = why, false
	return news
}
