package sim

import (
	"time"

	"github.com/haven-ha/haven"
)

// HostTruth is the real state of a host and of the parts that a status can blame.
type HostTruth struct {
	Boot    haven.BootID
	Answers bool // its agent's process runs
	// StoreSwapped is set once a store has been replaced by another, which lacks the records of its vote.
	StoreSwapped bool
	// The others say which parts work.
	Agent, Network, Storage, BMC, Libvirt bool
}

// Truth returns the real state of each host, and when a fault last began or ended.
func (c *Cluster) Truth() (hosts map[haven.HostID]HostTruth, changed time.Duration) {
	hosts = map[haven.HostID]HostTruth{}
	bmcNetwork := true
	for _, h := range c.hosts {
		bmcNetwork = bmcNetwork && !c.isCutFromBMCs(h)
	}
	for _, h := range c.hosts {
		t := HostTruth{Boot: h.Boot(), Answers: h.Up() && !h.frozen(), Network: !c.lossy(), Storage: true}
		t.Agent = t.Answers && !h.full.Load() && h.stuck.Load() == nil
		h.mu.Lock()
		t.Libvirt = !h.libHung
		h.mu.Unlock()
		t.Libvirt = t.Libvirt && !h.libvirtDown()
		for _, other := range c.hosts {
			t.Network = t.Network && c.net.Connects(h.Addr, other.Addr)
		}
		for _, s := range c.stores {
			t.StoreSwapped = t.StoreSwapped || s.mixed.Load()
			t.Storage = t.Storage && s.fault(h.ID) == "" && time.Duration(s.delay.Load()) <= slowestHeartbeats
		}
		b := h.BMC
		b.mu.Lock()
		t.BMC = bmcNetwork && !b.dark && !b.dead && b.lies == "" && b.refuses == nil && b.instead == nil && b.takes < time.Second && len(b.hiddenFrom) == 0
		b.mu.Unlock()
		hosts[h.ID] = t
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return hosts, c.lastFaultChange
}
