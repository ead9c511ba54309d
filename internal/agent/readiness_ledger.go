package agent

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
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

// viewOtherMasters lists the masters of other ledgers. Those that the network does not reach
// show in the heartbeats on the stores.
func (a *Agent) viewOtherMasters() []quorum.OtherMaster {
	if found := a.otherMasters.Load(); found != nil && len(*found) > 0 {
		return *found
	}
	own, leader := a.ledger.Generation(), a.election.Leader().Host
	if own == 0 {
		return nil
	}
	snaps, done := a.glance()
	defer done()
	followers, generations := map[haven.HostID][]haven.HostID{}, map[haven.HostID]uint64{}
	for _, s := range snaps {
		for i := range s.Hosts {
			h := &s.Hosts[i]
			beat := &h.Agent.Beat
			if h.Agent.Moving != haven.Yes || beat.Master == "" || beat.Master == leader || beat.Master == a.d.Host {
				continue
			}
			followers[beat.Master] = append(followers[beat.Master], h.Host)
			// A host that lags behind a restored backup hears of a higher generation too,
			// but then it has no leader of its own.
			if g := beat.Term.Generation; beat.Master == h.Host && g > 0 && g != own && leader != "" {
				generations[h.Host] = g
			}
		}
	}
	var all []quorum.OtherMaster
	for _, master := range slices.Sorted(maps.Keys(generations)) {
		hosts := slices.Compact(slices.Sorted(slices.Values(followers[master])))
		all = append(all, quorum.OtherMaster{Master: master, Generation: generations[master], Hosts: hosts})
	}
	return all
}
