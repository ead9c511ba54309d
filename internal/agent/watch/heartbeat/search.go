package heartbeat

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/haven-ha/haven/internal/agent/core/members"
)

// Search schedules the full reads of one store. A full read covers the heartbeats of all hosts, to find out
// whether any host already has a ledger, in which case no new cluster may be bootstrapped. Full reads are
// expensive, so hosts that boot together take turns, members.MaxHeartbeatReaders at a time.
type Search struct {
	wait, period int  // the number of reads until the next full read, and between two full reads
	begun        bool // the previous read was a full read
	whole        bool // a full read has succeeded
	// done is set when there is nothing to wait for: a full read succeeded, or even partial reads fail.
	done atomic.Bool
}

// newSearch returns the schedule for the host at index place among the given number of hosts.
func newSearch(place, hosts int) *Search {
	return &Search{wait: place / members.MaxHeartbeatReaders, period: hosts / members.MaxHeartbeatReaders}
}

// Due reports whether the next read is a full read. Failed is the result of the previous read.
func (s *Search) Due(failed bool) bool {
	if s.begun {
		s.wait, s.whole = s.period, s.whole || !failed
	}
	if s.whole || !s.begun {
		s.done.Store(s.whole || failed)
	}
	s.begun = s.wait == 0
	s.wait = max(0, s.wait-1)
	return s.begun
}

// CheckSearched returns an error while this host must not take part in a bootstrap, because a heartbeat that it
// has not read yet may show that a ledger exists.
func (hb *Stores) CheckSearched() error {
	waits := hb.d.Hosts.Large() && slices.ContainsFunc(hb.Searches, func(s *Search) bool { return !s.done.Load() })
	if waits && !hb.d.Consensus.Election.HasLedger() && hb.d.Consensus.LedgerSeen() == "" {
		return errors.New("it has not searched the stores for a ledger yet")
	}
	return nil
}
