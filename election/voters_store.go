package election

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// StoreHealth is what the leader knows about stores as voters.
type StoreHealth struct {
	// Spare is a vote that was created and never used, with its store's name as the address. Its ID is
	// empty if there is none. If a store votes already, the spare is to replace it.
	Spare Server
	// Lost is set if the present vote will not work again. Outdated is set if it works only until
	// the leader restarts, because its store or key is no longer configured.
	Lost, Outdated bool
}

// usesStore reports whether two hosts are to vote with a store.
func (m *voterMap) usesStore() bool {
	return len(m.health.Configured) == 2 && (m.store.ID != "" || m.health.Store.Spare.ID != "")
}

// allVoters returns the voters, including the store.
func (m *voterMap) allVoters() []Server {
	if m.store.ID == "" {
		return slices.Clone(m.voters)
	}
	return append(slices.Clone(m.voters), m.store)
}

// dropStore removes the store's vote when it is no longer the third of two hosts, or must be replaced.
func (m *voterMap) dropStore() (Change, bool) {
	seats, _ := m.store.seats()
	var reason string
	switch {
	case m.store.ID == "":
		return Change{}, false
	case len(m.voters) > 2:
		reason = "a third host votes"
	case len(m.voters) < 2 || !slices.Contains(seats, m.voters[0].ID) || !slices.Contains(seats, m.voters[1].ID):
		reason = "one of its two hosts has left"
	case slices.ContainsFunc(seats, func(id ServerID) bool { return !slices.Contains(m.health.Configured, id.Host()) }):
		reason = "one of its two hosts is leaving"
	case m.health.Store.Lost || m.health.Store.Outdated || m.health.Store.Spare.ID != "":
		reason = "its vote is created again"
	default:
		return Change{}, false
	}
	if m.health.Store.Outdated && !m.safeWithout(m.store) && len(m.dead) > 0 {
		// After its next start, this leader could not use the vote and would have no majority.
		return m.remove(m.dead[0], "it is unreachable, and the store is losing its vote")
	}
	return m.remove(m.store, reason)
}

func (m *voterMap) addStore() (Change, bool) {
	s := m.health.Store.Spare
	if !m.usesStore() || m.store.ID != "" || m.leaderLeaving || len(m.voters) != 2 {
		return Change{}, false
	}
	s.Address, s.Voter = storeAddress(m.voters[0].ID, m.voters[1].ID, s.Address), true
	return Change{Kind: AddVoter, Server: s, Reason: "two hosts need a third vote"}, true
}

// withoutUnstarted returns the configured hosts without a third one whose agent has never run, so that
// the other two still vote with a store. It counts as soon as it is alive or in the configuration.
func (h Health) withoutUnstarted(host haven.HostID, servers []Server) []haven.HostID {
	if len(h.staying()) != 3 || !h.Hosts[host].Since.IsZero() || slices.ContainsFunc(servers, func(s Server) bool { return s.ID.Host() == host }) {
		return h.Configured
	}
	return slices.DeleteFunc(slices.Clone(h.Configured), func(id haven.HostID) bool { return id == host })
}

// recheckRemoval checks the removal of a voter once more while a store votes, because the two that stay
// must both work. They have to answer a new round of heartbeats.
func (v *storeVoter) recheckRemoval(change Change, c VoterConfig, term uint64) bool {
	if _, votes := findStore(c.Servers); !votes || change.Kind != RemoveVoter || !change.Server.Voter {
		return true
	}
	begun := time.Now()
	if !sleep.For(v.ctx, v.n.cfg.Heartbeat/2) {
		return false
	}
	contacts := v.n.contactsOf(term)
	maps.DeleteFunc(contacts, func(_ ServerID, c ServerContact) bool { return c.At.Before(begun) })
	m := newVoterMap(begun, DefaultVoterPolicy(), c, Health{Contacts: contacts})
	return m.safeWithout(change.Server)
}
