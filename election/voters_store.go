package election

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven/election/internal/storevote"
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

// pairs reports whether two hosts are to vote with a store.
func (m *voterMap) pairs() bool {
	return len(m.h.Configured) == 2 && (m.store.ID != "" || m.h.Store.Spare.ID != "")
}

// allVoters returns the voters with the store.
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
	case slices.ContainsFunc(seats, func(id ServerID) bool { return !slices.Contains(m.h.Configured, id.Host()) }):
		reason = "one of its two hosts is leaving"
	case m.h.Store.Lost || m.h.Store.Outdated || m.h.Store.Spare.ID != "":
		reason = "its vote is created again"
	default:
		return Change{}, false
	}
	if m.h.Store.Outdated && !m.safeWithout(m.store) && len(m.dead) > 0 {
		// After its next start, this leader could not use the vote and would have no majority.
		return m.remove(m.dead[0], "it is unreachable, and the store is losing its vote")
	}
	return m.remove(m.store, reason)
}

func (m *voterMap) addStore() (Change, bool) {
	s := m.h.Store.Spare
	if !m.pairs() || m.store.ID != "" || m.leaves || len(m.voters) != 2 {
		return Change{}, false
	}
	s.Address, s.Voter = storeAddress(m.voters[0].ID, m.voters[1].ID, s.Address), true
	return Change{Kind: AddVoter, Server: s, Reason: "two hosts need a third vote"}, true
}

// moveStoreAfter is how long a store must fail, for either host, before another one takes over its vote.
const moveStoreAfter = 30 * time.Second

// health creates a spare vote if one is wanted and due. spare is that of the previous call, unless it was used.
func (v *storeVoter) health(c VoterConfig, wanted bool, spare Server) StoreHealth {
	w := v.current()
	server, votes := findStore(c.Servers)
	_, name := server.seats()
	known := votes && w.id == server.ID
	var err error
	switch {
	case !wanted || votes && (!known || time.Since(w.otherWrote) < moveStoreAfter):
		spare = Server{}
	case spare.ID == "" && c.Settled:
		spare, err = v.create(name)
	}
	v.update(func(w *storeView) { w.createErr = err })
	// If the other host does not write here, this one may just have the wrong storage mounted.
	lost := errors.Is(w.err, errStoreUnknown) || errors.Is(w.err, storevote.ErrGone) &&
		slices.ContainsFunc(v.n.cfg.Stores(), func(s Store) bool { return s.Name == name && s.Shared() })
	return StoreHealth{Spare: spare, Lost: known && lost && time.Since(w.worked) > storeWriteEvery, Outdated: known && w.outdated}
}

// confirm checks the removal of a voter once more while a store votes, because the two that stay
// must both work. They have to answer a new round of heartbeats.
func (v *storeVoter) confirm(change Change, c VoterConfig, term uint64) bool {
	if _, votes := findStore(c.Servers); !votes || change.Kind != RemoveVoter || !change.Server.Voter {
		return true
	}
	begun := time.Now()
	if !v.pause(v.n.cfg.Heartbeat / 2) {
		return false
	}
	contacts := v.n.contactsOf(term)
	maps.DeleteFunc(contacts, func(_ ServerID, c ServerContact) bool { return c.At.Before(begun) })
	m := newVoterMap(begun, DefaultVoterPolicy(), c, Health{Contacts: contacts})
	return m.safeWithout(change.Server)
}
