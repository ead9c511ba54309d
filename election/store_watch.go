package election

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven/election/internal/storevote"
)

// StoreStatus is the store's vote as this server sees it.
type StoreStatus struct {
	// ID and Name are empty if no store votes.
	ID   ServerID `json:"id,omitempty"`
	Name string   `json:"name,omitempty"`
	// Usable is set if this server can read and write the vote. Error says why it could not
	// lead with it or, on a leader without a store's vote, why none could be created.
	Usable bool   `json:"usable"`
	Error  string `json:"error,omitempty"`
	// OtherError says why the other server could not lead with the vote. It comes from the store, so
	// it is also known during a network partition, but only while Usable is set.
	OtherError string `json:"other_error,omitempty"`
	// OtherLeads is set while the other server leads with the store's vote, so without this one.
	OtherLeads bool `json:"other_leads,omitempty"`
	// Stale is set if this server lacks committed entries that are not on the store either. It cannot lead.
	Stale bool `json:"stale,omitempty"`
	// Delay estimates how much longer a failover takes because the store is slow.
	Delay time.Duration `json:"delay_ns,omitempty"`
}

// storeView holds the results of the latest operations on the store's vote.
type storeView struct {
	id    ServerID
	state storevote.State
	// err is that of the latest operation. lastSuccess is when the last one succeeded, or when the first one ended.
	err         error
	lastSuccess time.Time
	// outdated is set if the vote works, but its store or key has left the settings.
	outdated bool
	// ownChangedAt and otherChangedAt are when this server's record and the other's were last seen to change.
	ownChangedAt, otherChangedAt time.Time
	// suspendedUntil is how long this server does not use the vote; see StandAside.
	suspendedUntil time.Time
	// otherAliveUntil is the time until which the other server is assumed to lead, because its Pulse
	// counter advanced. counterAdvanced is false if the counter was only read, and not seen to advance.
	otherAliveUntil time.Time
	counterAdvanced bool
	// unreplayable is the end of a journal that this server cannot catch up from.
	unreplayable storevote.Position
	createErr    error
	speed        storeSpeed
	tooSlow      string    // why the latest test was too slow
	slowTests    int       // in a row
	lastFastTest time.Time // when a test was last fast enough
}

const (
	storeReadEvery  = time.Second
	storeWriteEvery = 10 * time.Second
	maxSlowTests    = 3
	// failoverOperations estimates the duration of an election and a VM restart, in commits.
	failoverOperations = 30
)

func (v *storeVoter) currentView() storeView {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.view
}

func (v *storeVoter) update(f func(*storeView)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f(&v.view)
}

// observe records the result of an operation. The caller holds v.lock.
func (v *storeVoter) observe(id ServerID, state storevote.State, err error) {
	now := time.Now()
	outdated := err == nil && v.outdated()
	slack := v.maxLivenessGap()
	v.update(func(w *storeView) {
		if w.id != id {
			*w = storeView{id: id, lastSuccess: now, otherChangedAt: now, lastFastTest: now, speed: w.speed}
		}
		if w.err, w.outdated = err, outdated; err != nil {
			return
		}
		switch {
		case w.otherAliveUntil.IsZero():
			w.otherAliveUntil = now.Add(v.n.cfg.Heartbeat + slack)
		case state.Other.Pulse != w.state.Other.Pulse:
			w.otherAliveUntil, w.counterAdvanced = now.Add(2*v.n.cfg.Heartbeat+slack), true
		}
		if state.Own != w.state.Own {
			w.ownChangedAt = now
		}
		if state.Other != w.state.Other {
			w.otherChangedAt = now
		}
		w.state, w.lastSuccess = state, now
	})
}

// watch tests the vote regularly until the node ends. So a follower knows at once whether a silent leader still uses the store.
func (v *storeVoter) watch() {
	tick := time.NewTicker(min(storeReadEvery, v.n.cfg.Heartbeat))
	defer tick.Stop()
	var written time.Time
	var last ServerID
	for {
		select {
		case <-v.ctx.Done():
			return
		case <-tick.C:
		}
		server, votes := findStore(v.n.servers())
		if v.closeIdleDevices(server.ID); !votes {
			v.update(func(w *storeView) { w.speed = storeSpeed{} })
			continue
		}
		w, slow := v.currentView(), v.slowCommit()
		write := server.ID != last || w.err != nil || slow > 0 || time.Since(written) >= storeWriteEvery
		if server.ID == last && time.Since(w.ownChangedAt) < slow && time.Since(written) < storeWriteEvery {
			continue // A slow store must be idle at times, or every verification would wait.
		}
		if write {
			written = time.Now()
		}
		last = server.ID
		v.test(server.ID, write)
	}
}

// test times a read of the vote and, with write, the I/O of a commit.
func (v *storeVoter) test(id ServerID, write bool) {
	lead := v.n.Leader()
	_, _ = v.withSeat(id, func(ctx context.Context, seat *storevote.Seat) (err error) { // The view keeps the error.
		begun := time.Now()
		switch {
		case write && v.leadsOnSlowStore():
			err = seat.Pulse(ctx)
		case write:
			err = seat.TestWrite(ctx)
		}
		readFrom := time.Now()
		if err == nil {
			err = seat.Read(ctx)
		}
		if err == nil && lead.Self && seat.State().Term() <= lead.Term {
			v.n.contacts.note(id, contact{term: lead.Term, at: readFrom}, 0)
		}
		v.update(func(w *storeView) {
			w.speed.read = time.Since(readFrom)
			if write {
				w.speed.commit = time.Since(begun)
			}
			w.slowTests++
			if w.tooSlow = w.speed.check(v.n.cfg.storeLimits()); w.tooSlow == "" {
				w.slowTests, w.lastFastTest = 0, begun
			}
			if lead.Server != "" {
				w.unreplayable = storevote.Position{}
			}
		})
		return err
	})
}

// Store describes the store's vote. It does not block.
func (n *Node) Store() (s StoreStatus) {
	w := n.store.currentView()
	server, votes := findStore(n.servers())
	if !votes {
		if w.createErr != nil && n.IsLeader() {
			s.Error = w.createErr.Error()
		}
		return s
	}
	s.ID = server.ID
	_, s.Name = server.seats()
	switch {
	case w.id != server.ID:
		s.Error = "it has not been read yet"
	case w.err != nil || time.Since(w.lastSuccess) > storeReadEvery+n.cfg.RPCTimeout:
		s.Error = cmp.Or(w.err, errors.New("it does not answer")).Error()
	default:
		s.Usable, s.OtherLeads = true, w.counterAdvanced && time.Now().Before(w.otherAliveUntil)
		s.Stale = w.unreplayable.Index > 0 && w.unreplayable == w.state.Other.Last
		s.OtherError = w.otherError(n.cfg.RPCTimeout, n.otherSeatMatched(n.Leader().Term))
		s.Delay = n.store.maxLivenessGap() + failoverOperations*n.store.slowCommit()
		if w.slowTests >= maxSlowTests {
			s.Error = w.tooSlow
		}
	}
	return s
}

// otherError returns StoreStatus.OtherError. matched is the last index that the other server has
// acknowledged, or 0 if that is not known.
func (w storeView) otherError(timeout time.Duration, matched uint64) string {
	switch {
	case w.lastSuccess.Sub(w.otherChangedAt) > storeWriteEvery+2*storeReadEvery+timeout:
		return "its test writes do not arrive there"
	case matched > 0 && matched < w.state.Own.Journal.Base.Index:
		return "it has missed more ledger entries than the store holds"
	}
	return ""
}

// StandAside stops this server from using the store's vote for at least d. If it leads alone, the other host can then take over.
func (n *Node) StandAside(d time.Duration) {
	d += 3 * n.store.maxLivenessGap()
	n.store.update(func(w *storeView) { w.suspendedUntil = time.Now().Add(d) })
}

func (v *storeVoter) voteUseSuspended() bool {
	return time.Now().Before(v.currentView().suspendedUntil)
}
