package agent

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/consensus/quorum"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery/readiness"
)

// masterProblems explains why this agent has no master that it could follow.
func (pl *masterPlanner) masterProblems() (all []client.ReadinessProblem) {
	for _, other := range pl.d.Consensus.viewOtherMasters() {
		all = append(all, other.Problem(pl.d.Ledger.Generation()))
	}
	if _, known := pl.d.Consensus.master(); !known && len(all) == 0 {
		if p, found := quorum.Lost(pl.d.Consensus.voters(), pl.d.Consensus.liveHosts()); found {
			all = append(all, p)
		}
	}
	return all
}

// readinessWithoutMaster is the answer of an agent that is not the master.
func (pl *masterPlanner) readinessWithoutMaster() client.Readiness {
	self := readiness.Host{ID: pl.d.Host, CertificateEnds: pl.d.Credentials.NotAfter()}
	pl.addDataDisk(&self, time.Now())
	return readiness.WithoutMasterBecause(time.Now(), self, pl.masterProblems())
}

// addOtherMasters marks the hosts that follow a second master.
func (pl *masterPlanner) addOtherMasters(hosts []readiness.Host) {
	for _, other := range pl.d.Consensus.viewOtherMasters() {
		fix := other.Problem(pl.d.Ledger.Generation()).Fix
		for i := range hosts {
			if h := &hosts[i]; slices.Contains(other.Hosts, h.ID) {
				h.OtherMaster, h.OtherMasterFix = other.Master, fix
			}
		}
	}
}

// addDataDisk adds the state of a host's data disk. A master that cannot write its log ends
// at once, and the next one has no report of it; gossip still has the earlier warning.
func (pl *masterPlanner) addDataDisk(h *readiness.Host, now time.Time) {
	var disk *peer.DataDisk
	switch rep, m := pl.d.Evidence.reportOf(h.ID), pl.d.Consensus.cluster.Member(h.ID); {
	case h.ID == pl.d.Host:
		disk = pl.d.DataDisk.ownDataDisk()
	case rep != nil && now.Sub(rep.at) <= pl.d.Hosts.connectedFor():
		disk = rep.DataDisk
	case (h.InService || h.Witness) && m.State == cluster.StateDead && m.Meta.DataDiskLow:
		disk = &peer.DataDisk{Full: true, Detail: "probably so, as it had little or no space left when the agent stopped responding"}
	}
	if disk == nil {
		return
	}
	h.DataDisk, h.DataDiskWhy = readiness.DiskLow, clip(disk.Detail, maxDetail)
	if disk.Full {
		h.DataDisk = readiness.DiskFull
	}
}
