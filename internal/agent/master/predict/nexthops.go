package predict

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// hopsValidFor is how long the next hops from the kernel's routing and neighbour tables are cached.
const hopsValidFor = 30 * time.Second

// ownHops caches this host's next hops. It is immutable.
type ownHops struct {
	at   time.Time
	hops []peer.NextHop
}

// nextHops returns the MAC addresses of this host's next hops towards the stores, voters and fence
// devices, or nil if they are unknown. They reveal whether a failover depends on a router that is itself a
// VM. fresh bypasses the cache.
func (pl *Planner) nextHops(fresh bool) []peer.NextHop {
	if pl.d.NextHops == nil {
		return nil
	}
	last := pl.ownHops.Load()
	if last == nil || fresh || time.Since(last.at) >= hopsValidFor {
		last = &ownHops{time.Now(), pl.readNextHops()}
		pl.ownHops.Store(last)
	}
	return last.hops
}

func (pl *Planner) readNextHops() []peer.NextHop {
	destinations := pl.destinations()
	macs, err := pl.d.NextHops(slices.Concat(slices.Collect(maps.Values(destinations))...))
	if err != nil {
		pl.d.Log.Warn("cannot check whether fencing depends on a router that is a VM", "error", err)
		return nil
	}
	var hops []peer.NextHop
	for to, addrs := range destinations {
		hop := peer.NextHop{Destination: to}
		for _, addr := range addrs {
			hop.MACs = append(hop.MACs, macs[addr])
		}
		if slices.ContainsFunc(hop.MACs, func(mac string) bool { return mac != "" }) {
			hops = append(hops, hop)
		}
	}
	return hops
}

// destinations returns the addresses of the stores, the other voters and the other hosts' fence devices.
func (pl *Planner) destinations() map[peer.Destination][]netip.Addr {
	cfg, all := pl.d.Config.Current(), map[peer.Destination][]netip.Addr{}
	voters := pl.d.Consensus.KnownVoters()
	for id, h := range cfg.Hosts {
		if id == pl.d.Host {
			continue
		}
		if slices.Contains(voters, id) {
			all[peer.Destination{Host: id}] = h.Addresses()
		}
		for name, d := range h.Fencing.Devices {
			if d.Address.IsValid() {
				all[peer.Destination{Host: id, Device: name}] = []netip.Addr{d.Address}
			}
		}
	}
	if pl.d.HasMounts {
		for _, s := range cfg.Heartbeat.Stores {
			all[peer.Destination{Store: s.Name}] = pl.d.StoreServers(s)
		}
	}
	return all
}

// VotersHops returns the voters' next hops, as far as this master knows them.
func (pl *Planner) VotersHops(m *master.Term) map[haven.HostID]recovery.NextHops {
	return pl.votersHops(pl.standbys.current(m, time.Now()))
}

// votersHops returns the next hops of this host, and of the voters that have reported theirs.
func (pl *Planner) votersHops(others map[haven.HostID]standby) map[haven.HostID]recovery.NextHops {
	all := map[haven.HostID]recovery.NextHops{}
	add := func(voter haven.HostID, hops []peer.NextHop) {
		if len(hops) > 0 {
			all[voter] = asNextHops(hops)
		}
	}
	if own := pl.ownHops.Load(); own != nil {
		add(pl.d.Host, own.hops)
	}
	for id, answer := range others {
		add(id, answer.NextHops)
	}
	return all
}

// RouterAmong returns the name of a VM in this host's inventory that is its next hop to a voter, or "".
func (pl *Planner) RouterAmong(inv haven.Inventory) string {
	return recovery.RouterToVoter(inv, asNextHops(pl.nextHops(false)))
}

func asNextHops(hops []peer.NextHop) recovery.NextHops {
	all := recovery.NextHops{}
	for _, hop := range hops {
		all[recovery.Destination(hop.Destination)] = hop.MACs
	}
	return all
}
