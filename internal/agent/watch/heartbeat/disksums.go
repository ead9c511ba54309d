package heartbeat

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// maxReportedSums bounds the checksums in one report. The master needs them only if it cannot read the
// stores itself.
const maxReportedSums = 2048

// DiskSums returns the newest disk checksums that the stores hold from each boot of a host. A
// checksum covers a VM's list of disks, not their contents. It shows whether the ledger's definition
// of the VM still names the right disks.
func DiskSums(snaps []storagebeat.Snapshot, host haven.HostID) (all []peer.DiskSums) {
	for i := range snaps {
		h := snaps[i].Host(host)
		for _, b := range []storagebeat.Heartbeat{h.Agent.Heartbeat, h.Helper.Heartbeat, h.Agent.Former().Heartbeat, h.Helper.Former().Heartbeat} {
			switch at := slices.IndexFunc(all, func(s peer.DiskSums) bool { return s.Boot == b.Boot }); {
			case b.Disks.Uptime == 0:
			case at < 0:
				all = append(all, peer.DiskSums{Host: host, Boot: b.Boot, DiskSums: b.Disks})
			default:
				all[at].DiskSums = all[at].Merge(b.Disks)
			}
		}
	}
	return all
}

// WatchedDiskSums returns the disk checksums of the hosts that the master asked for.
func (hb *Stores) WatchedDiskSums(snaps []storagebeat.Snapshot) (all []peer.DiskSums) {
	room := maxReportedSums
	for _, host := range hb.Watched() {
		for _, sums := range DiskSums(snaps, host) {
			if room -= 1 + len(sums.VMs); room < 0 {
				return all
			}
			all = append(all, sums)
		}
	}
	return all
}
