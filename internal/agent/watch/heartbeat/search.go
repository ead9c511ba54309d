package heartbeat

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/haven-ha/haven/internal/agent/core/members"
)

// LedgerSearch schedules the full reads of one store. A full read covers the heartbeats of all hosts, to find out
// whether any host already has a ledger, in which case no new cluster may be bootstrapped. Full reads are
// expensive, so hosts that boot together take turns, members.MaxHeartbeatReaders at a time.
type LedgerSearch struct {
	wait, period      int  // the number of reads until the next full read, and between two full reads
	lastReadWasFull   bool // the previous read was a full read
	fullReadSucceeded bool // a full read has succeeded
	// done is set when there is nothing to wait for: a full read succeeded, or even partial reads fail.
	done atomic.Bool
}

// newSearch returns the schedule for the host at index place among the given number of hosts.
func newSearch(place, hosts int) *LedgerSearch {
	return &LedgerSearch{wait: place / members.MaxHeartbeatReaders, period: hosts / members.MaxHeartbeatReaders}
}

// FullReadDue reports whether the next read is a full read. Failed is the result of the previous read.
func (s *LedgerSearch) FullReadDue(failed bool) bool {
	if s.lastReadWasFull {
		s.wait, s.fullReadSucceeded = s.period, s.fullReadSucceeded || !failed
	}
	if s.fullReadSucceeded || !s.lastReadWasFull {
		s.done.Store(s.fullReadSucceeded || failed)
	}
	s.lastReadWasFull = s.wait == 0
	s.wait = max(0, s.wait-1)
	return s.lastReadWasFull
}

// CheckSearched returns an error while this host must not take part in a bootstrap, because a heartbeat that it
// has not read yet may show that a ledger exists.
func (hb *Stores) CheckSearched() error {
	waits := hb.d.Hosts.Large() && slices.ContainsFunc(hb.Searches, func(s *LedgerSearch) bool { return !s.done.Load() })
	if waits && !hb.d.Consensus.Election.HasLedger() && hb.d.Consensus.LedgerSeen() == "" {
		return errors.New("it has not searched the stores for a ledger yet")
	}
	return nil
}
