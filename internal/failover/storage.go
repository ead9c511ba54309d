package failover

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// StorageCut is what the master knows about a host's fencing.storage.
type StorageCut struct {
	// AwaitsUpgrade means that the ledger's level does not allow a cut yet.
	AwaitsUpgrade bool
	// Hold is why it would not be cut off, whatever its devices do.
	Hold haven.Hold
	// Devices are those that its VMs depend on.
	Devices []Device
	// Uncovered are its VMs that a cut would not free.
	Uncovered []VM
}

// proofFindings is fenceFindings with the storage cut, which runs beside the other proofs and works
// after a hang and a power loss alike.
func proofFindings(f Facts, h Host) (hang, powerLoss, shown []finding) {
	hang, powerLoss, shown = fenceFindings(f, h)
	if h.Storage == nil || h.FenceHold.Reason == haven.HoldMaintenance {
		return hang, powerLoss, shown
	}
	cut := cutFindings(f, h)
	if blocks(cut) {
		level := client.LevelWarning
		if blocks(hang) {
			level = client.LevelBlocking
			hang = slices.Concat(hang, cut)
		}
		if blocks(powerLoss) {
			powerLoss = slices.Concat(powerLoss, cut)
		}
		return hang, powerLoss, slices.Concat(at(cut, level), shown)
	}
	shown = slices.DeleteFunc(at(shown, client.LevelWarning), func(x finding) bool {
		return x.cause == client.CausePowerLoss || x.cause == client.CauseNoFenceDevice
	})
	if len(cut) == 0 || blocks(powerLoss) {
		powerLoss = cut
	}
	if len(cut) == 0 || blocks(hang) {
		return cut, powerLoss, slices.Concat(cut, shown)
	}
	return hang, powerLoss, slices.Concat(at(cut, client.LevelWarning), shown)
}

func blocks(all []finding) bool {
	return slices.ContainsFunc(all, func(x finding) bool { return x.level == client.LevelBlocking })
}

// cutFindings lists why a storage cut would not free all VMs of a host.
func cutFindings(f Facts, h Host) []finding {
	s := h.Storage
	if s.AwaitsUpgrade {
		return []finding{blocking(client.CauseStorageCutOff, h.ID, "fencing.storage is not used until all hosts support ledger level 3",
			"Upgrade all hosts, and remove those that are gone: haven host remove")}
	}
	h.FenceHold, h.Levels = s.Hold, [][]Device{s.Devices}
	level, devices := deviceFindings(h, h.Levels)
	all := slices.Concat(fenceHolds(f, h), at(devices, level))
	if len(s.Uncovered) > 0 {
		all = append(all, blocking(client.CauseNotCovered, h.ID, "a storage cut does not cover "+names(s.Uncovered),
			"Move all their writable disks to covered storage, or extend covers; see docs/storage-fencing.md"))
	}
	return all
}
