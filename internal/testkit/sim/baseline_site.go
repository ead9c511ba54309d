package sim

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// The longest time for each storage request at which P12 still expects something of the storage.
const (
	slowestHeartbeats = 100 * time.Millisecond
	slowestDisks      = 1500 * time.Millisecond
)

// siteHost is the true state of a host at one moment.
type siteHost struct {
	boot        haven.BootID
	power       bool // it is switched on
	bmc         bool // its BMC answers
	agent       bool // it runs, and its system disk works
	quorum      bool // it reaches a majority of the voters
	heartbeats  bool // the store takes its writes in time
	cephPauses  bool // only the loss or return of another host keeps the store from that
	cephServes  bool // its monitor and its OSD work
	disks       bool // a VM could boot from its storage
	maintenance bool // an operator has asked for it
	planned     bool // it is in maintenance, also for a roll or a cluster shutdown

	helper bool // it runs
	// nearMaster is set if it reaches a master that can commit, and agentAnswered if any master answers its agent.
	nearMaster, agentAnswered bool
	gateClosed, revoked       bool
}

// siteState is what the exceptions of P12 depend on. From the ledger it takes only what operators
// have asked for, and which starts and migrations are open.
type siteState struct {
	hosts        []siteHost
	disarmed     bool
	shuttingDown bool
	// contested has the VMs that an unfinished start or migration may have put on a host that is away.
	contested map[haven.VMID]bool
	holds     map[haven.VMID]haven.Hold // for messages only
}

func (c *Cluster) siteState() siteState {
	site := siteState{contested: map[haven.VMID]bool{}, holds: map[haven.VMID]haven.Hold{}}
	store := c.stores[0]
	delay := time.Duration(store.delay.Load())
	for _, h := range c.hosts {
		mounted := store.pathFault(h.ID) == ""
		site.hosts = append(site.hosts, siteHost{
			boot: h.Boot(), agent: h.Up() && !h.frozen() && !h.full.Load() && h.stuck.Load() == nil,
			power: h.HasPower(), bmc: h.BMC.answers(),
			helper: h.helperUp() && !h.frozen(), gateClosed: h.GateClosed(), revoked: c.check.isRevoked(h.Boot()),
			heartbeats: mounted && delay <= slowestHeartbeats, disks: mounted && delay <= slowestDisks,
			cephPauses: c.s.Ceph && c.ceph.pauses(h), cephServes: c.s.Ceph && c.ceph.serves(h),
		})
	}
	for i, h := range c.hosts {
		site.hosts[i].quorum = site.hasQuorum(h)
	}
	if m := c.Master(); m != nil {
		for i, h := range c.hosts {
			near := c.net.Talks(h.Addr, m.Addr)
			site.hosts[i].nearMaster = near && site.hosts[m.n].agent && site.hosts[m.n].quorum
			site.hosts[i].agentAnswered = near && h.Up()
		}
	}
	away := func(id haven.HostID) bool { return !site.hosts[c.Host(id).n].agent }
	c.Ledger(func(s *ledger.State) {
		site.disarmed, site.shuttingDown = s.Disarm != nil, s.Shutdown.Active()
		for id, h := range s.Hosts {
			site.hosts[c.Host(id).n].maintenance = h.Maintenance != nil && h.Maintenance.PlannedWorkID == ""
			site.hosts[c.Host(id).n].planned = h.Maintenance != nil
		}
		for id, vm := range s.VMs {
			m := vm.OpenMigration()
			site.contested[id] = m != nil && (away(m.From) || away(m.To)) || vm.Phase == ledger.PhaseOrdered && away(vm.Order.Target)
			site.holds[id] = vm.Hold
		}
	})
	return site
}

// hasQuorum reports whether a host reaches enough voters. With two hosts, the store votes too. With
// more, the master may have taken the vote from hosts that are off.
func (s siteState) hasQuorum(h *Host) bool {
	votes, voters := 0, len(s.hosts)
	reaches := make([]bool, voters)
	for i, other := range h.c.hosts {
		if reaches[i] = s.hosts[i].agent && h.c.net.Talks(h.Addr, other.Addr); reaches[i] {
			votes++
		}
	}
	if voters == 2 && votes == 1 && s.hosts[h.n].heartbeats {
		master := h.c.Master()
		return master == nil || master == h
	}
	return 2*votes > voters || voters > 3 && s.hosts[h.n].agent && h.reachesMostVoters(reaches)
}

// hasMaster reports whether some host could be the master, and evaluate the others.
func (s siteState) hasMaster() bool {
	return slices.ContainsFunc(s.hosts, func(h siteHost) bool { return h.agent && h.quorum && h.heartbeats })
}

// canTakeOver reports whether the other hosts could restart the VMs of the n-th, if all cables worked.
func (s siteState) canTakeOver(n int) bool {
	others := slices.Delete(slices.Clone(s.hosts), n, n+1)
	return !s.disarmed && slices.ContainsFunc(others, func(h siteHost) bool { return h.boot != "" && !h.maintenance })
}

// mustStart reports whether no exception keeps a VM from starting on the n-th host.
func (s siteState) mustStart(vm haven.VMID, n int) bool {
	h := s.hosts[n]
	// P1 leaves a host out only if a store shows that its heartbeats have stopped.
	if !h.heartbeats && slices.ContainsFunc(s.hosts, func(other siteHost) bool { return !other.agent }) {
		return false
	}
	return h.agent && h.quorum && h.disks && !h.maintenance && !s.disarmed && !s.contested[vm]
}
