// Package lease is the host's side of the storage lease: it decides until when the kernel lets NFS
// traffic out. Decision 0044 has the protocol, and explains why it is safe.
package lease

import (
	"hash/fnv"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
)

// MaxStores is how many stores one lease can list.
const MaxStores = 8

// State is the memory that the agent, the helper and the kernel's filters share during one boot. Times are on
// the boot-time clock. Two versions map it during an upgrade, so new fields go at the end.
//
// Each change of the deadline is a compare-and-swap with the value that was read before the other fields. A process
// that stalls therefore never applies what it knew about one lease to the next.
type State struct {
	// deadline is when the gate closes, or 0 while no lease is in force. The kernel reads it, so it must come first.
	deadline atomic.Int64

	// The latest lease. These change only while the deadline is 0.
	serial atomic.Uint64
	term   atomic.Int64
	stores [MaxStores]atomic.Uint64 // hashes of their IDs

	withdrawing atomic.Uint64 // the latest lease that the host wants to end
	answeredAt  atomic.Int64  // when a master last answered
	helperAt    atomic.Int64  // when the helper last showed that it uses this state
	forced      atomic.Uint64 // the latest lease whose gate root has opened
	revoked     atomic.Bool
}

// Begin puts a lease in force. Only the agent calls it, and only after the ledger has ended all earlier leases.
func (s *State) Begin(now time.Duration, l haven.Lease) {
	for i := range s.stores {
		var hash uint64
		if i < len(l.Stores) {
			hash = hashOf(l.Stores[i])
		}
		s.stores[i].Store(hash)
	}
	s.term.Store(int64(l.Term))
	s.serial.Store(l.Serial)
	s.answeredAt.Store(int64(now))
	s.deadline.Store(int64(now + l.Term))
}

func hashOf(store string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(store)) // It never fails.
	return max(h.Sum64(), 1)
}

func (s *State) lists(store string) bool {
	hash := hashOf(store)
	for i := range s.stores {
		if s.stores[i].Load() == hash {
			return true
		}
	}
	return false
}

// Serial returns the serial number of the latest lease, or 0.
func (s *State) Serial() uint64 { return s.serial.Load() }

// Deadline returns when the gate closes, or 0 if no lease is in force.
func (s *State) Deadline() time.Duration { return time.Duration(s.deadline.Load()) }

// InForce reports whether the gate obeys a deadline, which may have passed.
func (s *State) InForce() bool { return s.Deadline() != 0 }

// Closed reports whether the lease has expired, so that the kernel drops NFS traffic.
func (s *State) Closed(now time.Duration) bool {
	deadline := s.Deadline()
	return deadline != 0 && now >= deadline
}

// Holds reports whether a lease is in force that the host does not want to end.
func (s *State) Holds() bool { return s.InForce() && s.withdrawing.Load() < s.serial.Load() }

// Withdraw begins to end a lease. It stays in force until a heartbeat or the ledger has its end.
func (s *State) Withdraw(serial uint64) {
	for {
		old := s.withdrawing.Load()
		if old >= serial || s.withdrawing.CompareAndSwap(old, serial) {
			return
		}
	}
}

// RecordAnswer records the answer of a master that had verified its leadership at the time began.
func (s *State) RecordAnswer(now, began time.Duration) {
	s.answeredAt.Store(int64(now))
	s.moveDeadline(now, s.serial.Load(), began+time.Duration(s.term.Load()))
}

// Heartbeat is what one heartbeat says about the lease.
type Heartbeat struct {
	// Holds goes into the record.
	Holds bool

	state  *State // nil if no lease was in force
	serial uint64
	began  time.Duration
}

// NextHeartbeat returns what a heartbeat that is built now says. After a term without a master, it withdraws the
// lease: nothing could open the gate again if the store failed too. s may be nil.
func (s *State) NextHeartbeat(now time.Duration) Heartbeat {
	if s == nil || !s.InForce() {
		return Heartbeat{}
	}
	serial := s.serial.Load()
	masterless := now-time.Duration(s.answeredAt.Load()) >= time.Duration(s.term.Load())
	if masterless && !s.Closed(now) {
		s.Withdraw(serial)
	}
	return Heartbeat{Holds: s.withdrawing.Load() < serial, state: s, serial: serial, began: now}
}

// RecordWrite records that the heartbeat has reached a store. It extends the lease, or completes its withdrawal.
func (hb Heartbeat) RecordWrite(now time.Duration, store string) {
	switch s := hb.state; {
	case s == nil:
	case !s.lists(store): // The master does not read that store for the proof.
	case hb.Holds:
		s.moveDeadline(now, hb.serial, hb.began+time.Duration(s.term.Load()))
	default:
		s.moveDeadline(now, hb.serial, 0)
	}
}

// moveDeadline postpones the deadline of a lease, or lifts it if to is 0. It does nothing if that lease has expired
// or is not the one in force. now must not be earlier than the end of the event.
func (s *State) moveDeadline(now time.Duration, serial uint64, to time.Duration) {
	for {
		old := s.Deadline()
		switch {
		case old == 0, s.serial.Load() != serial:
			return
		case now >= old: // The master may have finished its count without this event.
			return
		case to != 0 && to <= old:
			return
		case s.deadline.CompareAndSwap(int64(old), int64(to)):
			return
		}
	}
}

// RecordEnd opens the gate if its lease is among those that the ledger has ended, which are all up to the
// given serial number.
func (s *State) RecordEnd(ended uint64) {
	for {
		old := s.deadline.Load()
		if old == 0 || s.serial.Load() > ended || s.Revoked() || s.deadline.CompareAndSwap(old, 0) {
			return
		}
	}
}

// RecordRevocation records that this boot's VMs may run elsewhere. Nothing undoes that. It closes the gate, in case an
// operator has opened it.
func (s *State) RecordRevocation() {
	const longAgo = 1
	s.revoked.Store(true)
	s.deadline.Store(longAgo)
}

// Revoked reports whether RecordRevocation was called in this boot.
func (s *State) Revoked() bool { return s.revoked.Load() }

// ForceOpen opens the gate without the cluster's consent, for an operator. It returns false, and changes nothing,
// if the lease is known to be revoked.
func (s *State) ForceOpen() bool {
	if s.Revoked() {
		return false
	}
	serial := s.serial.Load()
	s.Withdraw(serial)
	s.forced.Store(serial)
	s.RecordEnd(serial)
	return true
}

// Forced reports whether an operator has opened the gate of the latest lease.
func (s *State) Forced() bool { return s.Serial() != 0 && s.forced.Load() == s.Serial() }

// AnsweredAt returns when a master last answered the agent.
func (s *State) AnsweredAt() time.Duration { return time.Duration(s.answeredAt.Load()) }

// RecordHelper records that the helper runs and uses this state.
func (s *State) RecordHelper(now time.Duration) { s.helperAt.Store(int64(now)) }

// HelperAt returns when RecordHelper was last called, or 0.
func (s *State) HelperAt() time.Duration { return time.Duration(s.helperAt.Load()) }
