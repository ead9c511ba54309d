package cluster

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// SetPeers replaces the configured hosts; see [Config.Peers]. A removed host is an unknown member while it
// is alive, and is then forgotten.
func (c *Cluster) SetPeers(peers map[haven.HostID]netip.AddrPort) error {
	peers, err := checkPeers(peers, c.cfg.Host, c.cfg.Advertise)
	if err != nil {
		return fmt.Errorf("set gossip peers: %w", err)
	}
	c.updateTable(func(t *table, now time.Time) []Event {
		maps.DeleteFunc(c.joinErr, func(id haven.HostID, _ string) bool { return !peers[id].IsValid() })
		return t.setPeers(now, peers)
	})
	return nil
}

// peers returns the configured hosts, for reading only.
func (c *Cluster) peers() map[haven.HostID]netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.table.peers
}

// setPeers takes a new map of configured hosts, which is never modified afterwards.
func (t *table) setPeers(now time.Time, peers map[haven.HostID]netip.AddrPort) (events []Event) {
	old := t.peers
	t.peers, t.names = peers, nil
	for id := range old {
		if _, stays := peers[id]; !stays {
			t.members[id].removed = true
			t.reindex(now, id)
			t.forgetRemoved(id)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		if addr, was := old[id]; was && addr == peers[id] {
			continue
		}
		if e := t.members[id]; e == nil || e.state != StateAlive {
			t.members[id] = &entry{state: StateUnknown, since: now}
			continue
		}
		t.members[id].removed = false
		t.reindex(now, id)
		events = append(events, t.event(now, EventJoined, id, "it was added to the configured hosts")...)
	}
	return events
}

// forgetRemoved drops a host that is neither configured any more nor alive.
func (t *table) forgetRemoved(id haven.HostID) {
	if e := t.members[id]; e.removed && e.state != StateAlive {
		delete(t.members, id)
		t.names = nil
	}
}
