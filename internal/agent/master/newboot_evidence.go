package master

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/storagebeat"
)

// heartbeatClaims returns the unregistered boots that write heartbeats under the name of a host.
func (bc *BootCheck) heartbeatClaims() (all []bootClaim) {
	snaps, done := bc.d.Heartbeats.BorrowSnapshots()
	defer done()
	bc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, snap := range snaps {
			for i := range snap.Hosts {
				h := &snap.Hosts[i]
				for _, v := range [...]*storagebeat.View{&h.Agent, &h.Helper} {
					if v.Moving == haven.Yes && s.WouldEndLiveBoot(s.Hosts[h.Host], v.Heartbeat.Boot) {
						all = append(all, bootClaim{host: h.Host, boot: v.Heartbeat.Boot, machine: v.Heartbeat.Machine})
					}
				}
			}
		}
	})
	return all
}

// lastRecords returns the last heartbeats of a host's registered boot, even if they were overwritten.
func lastRecords(h *ledger.Host, snaps []storagebeat.Snapshot) (all []storagebeat.View) {
	for _, snap := range snaps {
		v := snap.Host(h.ID)
		all = append(all, v.Agent.OfBoot(h.Boot), v.Helper.OfBoot(h.Boot))
	}
	return all
}

// registeredBootActive reports whether a host's registered boot has just reported or written a heartbeat. What other
// hosts read counts too: this one may be a witness, or may have lost its stores.
func (bc *BootCheck) registeredBootActive(h *ledger.Host, snaps []storagebeat.Snapshot) bool {
	quiet, connected := bc.quietPeriod(), time.Now().Add(-bc.d.Hosts.ConnectedTimeout())
	if rep := bc.d.Evidence.ReportOf(h.ID); rep != nil && rep.Boot == h.Boot && rep.At.After(connected) && rep.Leaving == haven.LeaveNone {
		return true
	}
	if slices.ContainsFunc(lastRecords(h, snaps), func(v storagebeat.View) bool { return v.Writing() && v.Age < quiet }) {
		return true
	}
	writes := func(b peer.HeartbeatView) bool {
		switch {
		case b.Host != h.ID:
			return false
		case b.FormerBoot == h.Boot && b.FormerAge.Duration() < quiet: // It wrote until another boot replaced its record.
			return true
		case b.Boot != h.Boot, b.LeaveReason != haven.LeaveNone: // The record is another boot's, or announces a leave.
			return false
		default:
			return !b.Undated && b.ChangedAge.Duration() < quiet
		}
	}
	return slices.ContainsFunc(bc.d.Evidence.Connected(connected), func(reader haven.HostID) bool {
		rep := bc.d.Evidence.ReportOf(reader)
		return rep != nil && slices.ContainsFunc(rep.Heartbeats, writes)
	})
}

// unrecordedDepartures reports whether the last heartbeats of a host's registered boot show that a VM migrated away,
// while the ledger still lists that VM as running on the host.
func unrecordedDepartures(s *ledger.State, h *ledger.Host, snaps []storagebeat.Snapshot) bool {
	return slices.ContainsFunc(lastRecords(h, snaps), func(v storagebeat.View) bool { return len(recordDepartures(s, h, v.Heartbeat.Departed)) > 0 })
}

// recordDepartures returns the commands that mark the departed VMs as migrating, if the ledger has
// them running on the host. If even the oldest protected VM in a full list is news, earlier departures may have
// been evicted, so it marks all VMs of the host (P1).
func recordDepartures(s *ledger.State, h *ledger.Host, departed haven.Departures) (cmds []ledger.Command) {
	if departed == (haven.Departures{}) {
		return nil
	}
	var running []haven.VMID
	for _, id := range s.VMIDs() {
		if vm := s.VMs[id]; vm.Owner == h.ID && vm.Phase == ledger.PhaseOwned && vm.Desired != ledger.DesiredStopped && !vm.InAnyMigration() {
			running = append(running, id)
		}
	}
	overflowed := slices.ContainsFunc(running, func(id haven.VMID) bool { return s.MayHaveEvictedBefore(departed, id) })
	for _, id := range running {
		if vm := s.VMs[id]; overflowed || departed.Has(id) {
			cmds = append(cmds, ledger.ObserveVM{VM: id, Epoch: vm.Epoch, Host: h.ID, Boot: vm.OwnerBoot, Desired: vm.Desired, Migrating: true})
		}
	}
	return cmds
}
