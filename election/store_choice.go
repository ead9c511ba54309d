package election

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven/election/internal/storevote"
)

// The cluster tolerates no host failure while the vote moves to another store, so only a lasting problem moves it.
const (
	// moveStoreAfter is how long a store must fail for either host, or be too slow for the leader.
	moveStoreAfter = 30 * time.Second
	// successorWorksFor is how long the next store must have been shared. A host that returns
	// has written to the present vote by then.
	successorWorksFor = storeWriteEvery
	// betterStoreWorksFor is how long a better-ranked store must have been shared to replace one that works.
	betterStoreWorksFor = 5 * time.Minute
	// avoidStoreFor is how long a store that failed is only the last resort.
	avoidStoreFor = time.Hour
)

// voteState is the condition of the present vote.
type voteState int

const (
	voteMissing voteState = iota
	voteWorks
	voteSlow
	voteFails
)

func (w storeView) condition(now time.Time, id ServerID) voteState {
	switch {
	case id == "":
		return voteMissing
	case w.id != id:
		return voteWorks
	case now.Sub(w.otherChangedAt) >= moveStoreAfter:
		return voteFails
	case w.slowTests >= maxSlowTests && now.Sub(w.lastFastTest) >= moveStoreAfter:
		return voteSlow
	}
	return voteWorks
}

// storeChoice is what a leader remembers in one term to choose the store that votes.
type storeChoice struct {
	spare Server                  // see StoreHealth
	past  map[string]storeHistory // by name
}

type storeHistory struct {
	sharedSince time.Time // zero while it is not shared
	failed      time.Time
}

func (c *storeChoice) observe(now time.Time, stores []Store) {
	past := make(map[string]storeHistory, len(stores))
	for _, s := range stores {
		h := c.past[s.Name]
		if !s.Shared() {
			h.sharedSince = time.Time{}
		} else if h.sharedSince.IsZero() {
			h.sharedSince = now
		}
		past[s.Name] = h
	}
	c.past = past
}

func (c *storeChoice) noteFailure(now time.Time, name string) {
	c.past[name] = storeHistory{sharedSince: c.past[name].sharedSince, failed: now}
}

func (c *storeChoice) shared(name string) bool { return !c.past[name].sharedSince.IsZero() }

// candidates returns the stores that should get the vote in place of the present one, best first.
func (c *storeChoice) candidates(now time.Time, stores []Store, present string, state voteState) []Store {
	stores = slices.SortedStableFunc(slices.Values(stores), func(a, b Store) int { return cmp.Compare(a.Rank, b.Rank) })
	at := slices.IndexFunc(stores, func(s Store) bool { return s.Name == present })
	var good, lastResort []Store
	for _, s := range stores {
		h := c.past[s.Name]
		worked := now.Sub(h.sharedSince)
		better := at >= 0 && (s.Rank < stores[at].Rank || stores[at].server() != "")
		switch {
		case s.Name == present || !c.shared(s.Name) || s.server() != "":
		case state != voteMissing && worked < successorWorksFor:
		case state == voteWorks && (!better || worked < betterStoreWorksFor):
		case now.Sub(h.failed) >= avoidStoreFor:
			good = append(good, s)
		case state == voteMissing || state == voteFails:
			lastResort = append(lastResort, s)
		}
	}
	return append(good, lastResort...)
}

// health returns the state of the store's vote for PlanVoters. It creates a spare vote if one is needed.
func (v *storeVoter) health(c VoterConfig, wanted bool, choice *storeChoice) StoreHealth {
	now, w := time.Now(), v.currentView()
	server, votes := findStore(c.Servers)
	_, name := server.seats()
	var stores, candidates []Store
	if wanted || votes {
		stores = v.n.cfg.Stores()
	}
	choice.observe(now, stores)
	state := w.condition(now, server.ID)
	if wanted {
		candidates = choice.candidates(now, stores, name, state)
	}
	if !slices.ContainsFunc(candidates, func(s Store) bool { return s.Name == choice.spare.Address }) {
		choice.spare = Server{}
	}
	var err error
	if !votes && len(stores) > 0 && len(candidates) == 0 {
		err = fmt.Errorf("store %s becomes the third voter only when the other host writes its heartbeat there", stores[0].Name)
		if host := stores[0].server(); host != "" {
			err = fmt.Errorf("store %s cannot be the third voter, because %s serves it", stores[0].Name, host)
		}
	}
	for _, s := range candidates {
		if choice.spare.ID != "" || !c.Settled {
			break
		}
		if choice.spare, err = v.create(s); err != nil {
			choice.noteFailure(now, s.Name)
		} else if state == voteSlow || state == voteFails {
			choice.noteFailure(now, name)
		}
	}
	v.update(func(w *storeView) { w.createErr = err })
	known := votes && w.id == server.ID
	// If the other host does not write here, this one may just have the wrong storage mounted.
	lost := errors.Is(w.err, errStoreUnknown) || (errors.Is(w.err, storevote.ErrGone) && choice.shared(name))
	return StoreHealth{Spare: choice.spare, Lost: known && lost && now.Sub(w.lastSuccess) > storeWriteEvery, Outdated: known && w.outdated}
}
