package predict

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// hopsValidFor is how long the next hops from the kernel's routing and neighbour tables are cached. While a forecast
// waits for one of them, they are cached only for missingHopValidFor.
const (
	hopsValidFor       = 30 * time.Second
	missingHopValidFor = 2 * time.Second
)

// ownHops caches this host's next hops. It is immutable.
type ownHops struct {
	at   time.Time
	hops []peer.NextHop
	// macs has the last known next hop of each address. The kernel forgets those that are not in use.
	macs map[netip.Addr]string
}

// nextHops returns the MAC addresses of this host's next hops towards the stores, voters and fence
// devices, or nil if they are unknown. They reveal whether a failover depends on a router that is itself a
// VM. fresh bypasses the cache.
func (pl *Planner) nextHops(fresh bool) []peer.NextHop {
	if pl.d.NextHops == nil {
		return nil
	}
	last := cmp.Or(pl.ownHops.Load(), &ownHops{})
	validFor := hopsValidFor
	if slices.ContainsFunc(last.hops, pl.awaitsHop) {
		validFor = missingHopValidFor
	}
	if fresh || time.Since(last.at) >= validFor {
		last = pl.readNextHops(last.macs)
		pl.ownHops.Store(last)
	}
	return last.hops
}

// awaitsHop reports whether a next hop is unknown, and leads to a fence device that this host would have to use.
func (pl *Planner) awaitsHop(hop peer.NextHop) bool {
	leader, _ := pl.d.Consensus.Master()
	return len(hop.MACs) == 0 && hop.Device != "" && (leader == pl.d.Host || leader == hop.Host)
}

// readNextHops asks the kernel. A destination whose next hop it has never resolved gets an entry without a MAC address.
func (pl *Planner) readNextHops(known map[netip.Addr]string) *ownHops {
	destinations := pl.destinations()
	macs, err := pl.d.NextHops(slices.Concat(slices.Collect(maps.Values(destinations))...))
	if err != nil {
		pl.d.Log.Warn("cannot check whether fencing depends on a router that is a VM", "error", err)
	}
	own := &ownHops{at: time.Now(), macs: map[netip.Addr]string{}}
	for to, addrs := range destinations {
		hop, overEthernet := peer.NextHop{Destination: to}, false
		for _, addr := range addrs {
			mac, listed := macs[addr]
			if !listed && err == nil { // No VM can be on this route.
				hop.MACs = append(hop.MACs, "")
				continue
			}
			overEthernet = true
			mac = cmp.Or(mac, known[addr])
			if mac != "" {
				own.macs[addr] = mac
				hop.MACs = append(hop.MACs, mac)
			}
		}
		if overEthernet {
			own.hops = append(own.hops, hop)
		}
	}
	return own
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
