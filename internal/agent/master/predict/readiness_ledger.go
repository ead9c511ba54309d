package predict

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/core/consensus/quorum"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

// MasterProblems explains why this agent has no master that it could follow.
func (pl *Planner) MasterProblems() (all []client.ReadinessProblem) {
	for _, other := range pl.d.Consensus.ViewOtherMasters() {
		all = append(all, other.Problem(pl.d.Ledger.Generation()))
	}
	if _, known := pl.d.Consensus.Master(); !known && len(all) == 0 {
		if p, found := pl.lostQuorum(); found {
			all = append(all, p)
		}
	}
	return all
}

// lostQuorum returns the problem if this agent reaches too few voters to elect a master.
func (pl *Planner) lostQuorum() (client.ReadinessProblem, bool) {
	voters, live := pl.d.Consensus.NewestVoters(), pl.d.Consensus.LiveHosts()
	if len(voters) == 0 && pl.d.Consensus.NewestGeneration() > 0 {
		return quorum.NoVoter(pl.d.Hosts.All(), live, pl.hostsWithDevice())
	}
	p, found := quorum.Lost(voters, live, pl.hostsWithDevice())
	if store := pl.d.Consensus.Election.Store(); found && store.ID != "" && len(p.Hosts) == 1 {
		return quorum.LostInPair(p, store)
	}
	return p, found
}

// readinessWithoutMaster returns the readiness as seen by an agent that is not the master.
func (pl *Planner) readinessWithoutMaster() client.Readiness {
	self := failover.Host{ID: pl.d.Host, CertificateEnds: pl.d.Credentials.NotAfter(), Setup: pl.d.OwnSetup()}
	pl.addDataDisk(&self, time.Now())
	return failover.WithoutMasterBecause(time.Now(), self, pl.MasterProblems())
}

// addOtherMasters marks the hosts that follow a second master.
func (pl *Planner) addOtherMasters(hosts []failover.Host) {
	for _, other := range pl.d.Consensus.ViewOtherMasters() {
		fix := other.Problem(pl.d.Ledger.Generation()).Fix
		for i := range hosts {
			if h := &hosts[i]; slices.Contains(other.Hosts, h.ID) {
				h.OtherMaster, h.OtherMasterFix = other.Master, fix
			}
		}
	}
}

// addDataDisk adds whether the disk with a host's data directory is low on space or full. A master that
// cannot write its Raft log exits at once, so the next master has no report from it. In that case, the
// low-space warning that it had published by gossip is used.
func (pl *Planner) addDataDisk(h *failover.Host, now time.Time) {
	var disk *peer.DataDisk
	switch rep, m := pl.d.Evidence.ReportOf(h.ID), pl.d.Consensus.Gossip.Member(h.ID); {
	case h.ID == pl.d.Host:
		disk = pl.d.DataDisk.Problem()
	case rep != nil && now.Sub(rep.At) <= pl.d.Hosts.ConnectedTimeout():
		disk = rep.DataDisk
	case (h.InService || h.Witness) && m.State == cluster.StateDead && m.Meta.DataDiskLow:
		disk = &peer.DataDisk{Full: true, Detail: "probably so, as it had little or no space left when the agent stopped responding"}
	}
	if disk == nil {
		return
	}
	h.DataDisk, h.DataDiskWhy = failover.DiskLow, plain.Clip(disk.Detail, power.MaxDetail)
	if disk.Full {
		h.DataDisk = failover.DiskFull
	}
}

// hostsWithDevice returns the hosts that have a fence device.
func (pl *Planner) hostsWithDevice() []haven.HostID {
	return slices.DeleteFunc(slices.Clone(pl.d.Hosts.All()), func(id haven.HostID) bool { return len(pl.d.Power.Levels(id)) == 0 })
}

// ReachableVoters returns the voters that this agent reaches, sorted.
func (pl *Planner) ReachableVoters() []haven.HostID {
	live := pl.d.Consensus.LiveHosts()
	voters := slices.Sorted(slices.Values(pl.d.Consensus.NewestVoters()))
	return slices.DeleteFunc(voters, func(id haven.HostID) bool { return !slices.Contains(live, id) })
}
