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
func (a *Agent) masterProblems() (all []client.ReadinessProblem) {
	for _, other := range a.viewOtherMasters() {
		all = append(all, other.Problem(a.ledger.Generation()))
	}
	if _, known := a.master(); !known && len(all) == 0 {
		if p, found := quorum.Lost(a.voters(), a.liveHosts()); found {
			all = append(all, p)
		}
	}
	return all
}

// readinessWithoutMaster is the answer of an agent that is not the master.
func (a *Agent) readinessWithoutMaster() client.Readiness {
	self := readiness.Host{ID: a.d.Host, CertificateEnds: a.d.Credentials.NotAfter()}
	a.addDataDisk(&self, time.Now())
	return readiness.WithoutMasterBecause(time.Now(), self, a.masterProblems())
}

// addOtherMasters marks the hosts that follow a second master.
func (a *Agent) addOtherMasters(hosts []readiness.Host) {
	for _, other := range a.viewOtherMasters() {
		fix := other.Problem(a.ledger.Generation()).Fix
		for i := range hosts {
			if h := &hosts[i]; slices.Contains(other.Hosts, h.ID) {
				h.OtherMaster, h.OtherMasterFix = other.Master, fix
			}
		}
	}
}

// addDataDisk adds the state of a host's data disk. A master that cannot write its log ends
// at once, and the next one has no report of it; gossip still has the earlier warning.
func (a *Agent) addDataDisk(h *readiness.Host, now time.Time) {
	var disk *peer.DataDisk
	switch rep, m := a.ev.reportOf(h.ID), a.cluster.Member(h.ID); {
	case h.ID == a.d.Host:
		disk = a.ownDataDisk()
	case rep != nil && now.Sub(rep.at) <= a.connectedFor():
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
