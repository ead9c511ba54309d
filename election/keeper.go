package election

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
)

// Member is a host as seen through gossip.
type Member struct {
	Host    haven.HostID
	Server  ServerID // the Raft server ID that the host advertises
	Address string   // of that server, ip:port
	Alive   bool
}

// Keeper holds the inputs of RunKeeper, the leader's loop that adds and removes Raft voters.
type Keeper struct {
	Configured func() []haven.HostID // all configured hosts; it must not block
	Members    func() []Member       // it must not block
	// Places returns the zone, witness role and planned absence of the configured hosts. It is optional.
	Places func() map[haven.HostID]Place
	Policy VoterPolicy // the zero value is DefaultVoterPolicy
	// Leaving returns [Health.Leaving]. It is optional, and must not block.
	Leaving func() haven.HostID
	// Unstarted returns the configured host whose agent has never run, if any. It is optional, and must not block.
	Unstarted func() haven.HostID
	// StoreMayVote reports whether every host supports a store as a voter. It is optional, and must not block.
	StoreMayVote func() bool
}

const (
	keeperEvery   = 2 * time.Second
	changeTimeout = 5 * time.Second
)

// RunKeeper adds and removes voters as PlanVoters decides, whenever this server is
// the leader. It returns when ctx ends.
func (n *Node) RunKeeper(ctx context.Context, k Keeper) {
	if k.Policy == (VoterPolicy{}) {
		k.Policy = DefaultVoterPolicy()
	}
	tick := time.NewTicker(keeperEvery)
	defer tick.Stop()
	var t memberTracker
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		tick.Reset(keeperEvery)
		now := time.Now()
		lead := n.Leader()
		var members []Member
		if lead.Self { // Listing members is linear in the number of hosts, so followers skip it.
			members = k.Members()
		}
		conf := n.voterConfig()
		if !t.observe(now, lead, members, conf.Servers) {
			continue
		}
		health := t.health(k.Configured(), n.contactsOf(lead.Term))
		if k.Places != nil {
			health.Places = k.Places()
		}
		if k.Leaving != nil {
			health.Leaving = k.Leaving()
		}
		if k.Unstarted != nil {
			health.Configured = health.withoutUnstarted(k.Unstarted(), conf.Servers)
		}
		health.Store = n.store.health(conf, len(health.staying()) == 2 && k.StoreMayVote != nil && k.StoreMayVote(), &t.stores)
		change, ok := PlanVoters(now, k.Policy, conf, health)
		if !ok || !n.store.recheckRemoval(change, conf, lead.Term) {
			continue
		}
		if change.Server.ID == t.stores.spare.ID {
			t.stores.spare = Server{}
		}
		err := n.applyVoterChange(ctx, change, conf.Index)
		n.cfg.Log.Info("voters change", "kind", change.Kind, "server", change.Server.ID, "reason", change.Reason, "err", err)
		if err == nil && len(n.servers()) == 2 && len(health.staying()) <= 2 { // Two voters tolerate no failure, so make the next change soon.
			tick.Reset(keeperEvery / 20)
		}
		if change.Kind == RemoveVoter {
			t.deprioritize(now, change.Server.ID.Host())
		}
	}
}

// memberTracker records how long each host has been alive, as observed by this leader
// in its current term.
type memberTracker struct {
	term  uint64
	since time.Time
	hosts map[haven.HostID]HostHealth
	// servers holds when each server was first seen in the configuration.
	servers map[ServerID]time.Time
	stores  storeChoice
}

// observe records the current hosts and configuration. If this server is not the
// leader, it resets the tracker and returns false.
func (t *memberTracker) observe(now time.Time, lead Leadership, members []Member, servers []Server) bool {
	if !lead.Self {
		*t = memberTracker{}
		return false
	}
	if t.term != lead.Term {
		*t = memberTracker{term: lead.Term, since: now}
	}
	seen := make(map[haven.HostID]HostHealth, len(members))
	for _, m := range members {
		h := HostHealth{Server: m.Server, Address: m.Address}
		if m.Alive {
			h.Since = now
			if old := t.hosts[m.Host]; old.Server == m.Server && !old.Since.IsZero() {
				h.Since = old.Since
			}
		}
		seen[m.Host] = h
	}
	t.hosts = seen
	since := make(map[ServerID]time.Time, len(servers))
	for _, s := range servers {
		since[s.ID] = now
		if old, ok := t.servers[s.ID]; ok {
			since[s.ID] = old
		}
	}
	t.servers = since
	return true
}

// deprioritize resets the uptime of a host that was just removed, so that a host that
// never catches up does not block other candidates.
func (t *memberTracker) deprioritize(now time.Time, host haven.HostID) {
	if h, ok := t.hosts[host]; ok && !h.Since.IsZero() {
		h.Since = now
		t.hosts[host] = h
	}
}

func (t *memberTracker) health(configured []haven.HostID, contacts map[ServerID]ServerContact) Health {
	return Health{LeaderSince: t.since, Configured: configured, Hosts: t.hosts, Contacts: contacts, MemberSince: t.servers}
}

// voterConfig returns the newest configuration. It is settled once it is committed,
// because only then is its index known.
func (n *Node) voterConfig() VoterConfig {
	latest := n.servers()
	index, committed := n.conf.get()
	return VoterConfig{Self: n.id, Index: index, Settled: index > 0 && slices.Equal(latest, committed), Servers: latest}
}

func (n *Node) contactsOf(term uint64) map[ServerID]ServerContact {
	members := map[ServerID]bool{}
	out := map[ServerID]ServerContact{}
	for _, s := range n.servers() {
		members[s.ID] = true
		if c, ok := n.contacts.get(s.ID, term); ok {
			out[s.ID] = ServerContact{At: c.at, CaughtUp: c.caughtUp}
		}
	}
	n.contacts.forget(func(id ServerID) bool { return members[id] })
	return out
}

// applyVoterChange carries out one change, if the configuration is still the one that
// it was planned for.
func (n *Node) applyVoterChange(ctx context.Context, c Change, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	id := raft.ServerID(c.Server.ID)
	addr := raft.ServerAddress(joinAddress(c.Server.ID, c.Server.Address))
	return n.calls.do(ctx, func() error {
		switch c.Kind {
		// For an existing member, Raft's AddNonvoter only updates the address. A voter
		// stays a voter.
		case AddNonvoter, SetAddress:
			return n.raft.AddNonvoter(id, addr, index, changeTimeout).Error()
		case AddVoter:
			return n.raft.AddVoter(id, addr, index, changeTimeout).Error()
		case RemoveVoter:
			return n.raft.RemoveServer(id, index, changeTimeout).Error()
		}
		return fmt.Errorf("unknown change %q", c.Kind)
	})
}
