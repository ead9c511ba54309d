package fencing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Safety margins of a watchdog proof. Such a proof shows that a host has been silent for so long
// that its hardware watchdog must have reset it; see ByTime. The watchdog's bound is the longest
// time from the host's last sign of life to that reset.
const (
	// The wait exceeds the watchdog's bound by 2 s, and by 2 % for two clocks that may each be off by 1 %.
	timeMargin              = 2 * time.Second
	clockDriftDivisor       = 50
	remoteClockDriftDivisor = 40 // 2.5 %, for ages that another host's clock measured
)

// TimeState is the progress of a watchdog proof.
type TimeState string

// The states of a countdown.
const (
	TimeUnarmed TimeState = "not-armed" // no watchdog is registered, or the host's heartbeats contradict it
	TimeUnknown TimeState = "unknown"   // the countdown cannot be checked now
	TimeWaiting TimeState = "waiting"   // the time is not over yet
	TimeProved  TimeState = "proved"    // the watchdog must have fired
)

// TimeCount is the countdown of a host's watchdog.
type TimeCount struct {
	State TimeState
	// Left is the minimum remaining time in the state TimeWaiting.
	Left time.Duration
	// Why is for display, and calls the host "it".
	Why string
	// Boot is the boot that the countdown is for.
	Boot haven.BootID
	// Bound is the watchdog's reset deadline, or zero if it is not armed.
	Bound time.Duration
	// Withdrawn is set if a heartbeat has taken back the deadline that the ledger still has.
	Withdrawn bool
}

// HeartbeatObservation is an agent's heartbeat on one store, as one reader saw it.
type HeartbeatObservation struct {
	Reader haven.HostID
	Store  string // its identity; empty when that is not known
	Name   string // of the store, for display
	// Verified is set if the record was intact, and the same read returned the reader's own heartbeat.
	// Otherwise the observation counts only as a sign of life.
	Verified bool
	Moving   bool
	// Changed is set if the reader saw the record change. Otherwise ChangedAt is its first read.
	Changed bool
	Boot    haven.BootID // empty when no record was ever seen
	// Watchdog is the bound in the record, or 0 if the record has no armed watchdog.
	Watchdog time.Duration
	// ReadAt is no later than the start of that read, ChangedAt no earlier than the
	// start of the read that saw the record's last change; both by the caller's
	// clock. Zero when there was none.
	ReadAt, ChangedAt time.Time
	// ChangeTook is the duration of the read that saw the last change. If it is 0, the read
	// timeout is assumed.
	ChangeTook time.Duration
	// The helper's heartbeats feed the watchdog too. HelperWrote is no earlier than the start of its last
	// write that the same read showed. HelperUnread is set if that read showed neither an intact record
	// of the helper nor that there is none.
	HelperWrote  time.Time
	HelperUnread bool
	// Lease is set if the records of both the agent and the helper say that this boot holds a storage lease.
	Lease bool
}

// TimeInput is the input of one step of a countdown.
type TimeInput struct {
	Now  time.Time
	Boot haven.BootID // according to the ledger
	// Promised is the watchdog that this boot registered in the ledger.
	Promised haven.Watchdog
	// Acked is no earlier than the last report of that boot that this master answered, or than the start
	// of its term, which covers the answers of earlier masters.
	Acked time.Time
	// ReadTimeout bounds one read of a store.
	ReadTimeout time.Duration
	Sights      []HeartbeatObservation

	words *timeWords // nil for a watchdog
}

// timeWords are the phrases in which the countdowns of a watchdog and of a storage lease differ.
type timeWords struct {
	subject, unarmed, disarmed, willNot string
	waiting                             string // has the bound
	proved                              string // has the stores, the time of silence and the bound

	term time.Duration // of a storage lease; it is shown in place of the bound, which includes a margin
}

func (in TimeInput) wording() *timeWords {
	return cmp.Or(in.words, &timeWords{
		subject: "its watchdog", unarmed: "its watchdog is not armed", disarmed: "the watchdog disarmed", willNot: "its watchdog will not fire",
		waiting: "waiting for its watchdog, which resets it within %s",
		proved:  "its watchdog has reset it: no heartbeat on %s for %s, and the watchdog fires after %s",
	})
}

// ByTime counts down the watchdog of one host, for one master in one term.
//
// A host can postpone its reset in only two ways. One is an answered report, which this master would know
// of. The other is a heartbeat write of its agent or helper to a declared store before the deadline, which any
// later read of that store shows. So the host has been reset if every declared store was read after the
// deadline and its heartbeat was unchanged. Reads never expire; a later sign of life moves the deadline
// past them instead.
type ByTime struct {
	boot           haven.BootID
	lastSignOfLife time.Time
	reads          map[string]time.Time // by store, the start of the latest verified read of this boot's heartbeat
	names          map[string]string
}

// Step updates the countdown with the current observations.
func (b *ByTime) Step(in TimeInput) TimeCount {
	if b.boot != in.Boot || b.reads == nil {
		*b = ByTime{boot: in.Boot, reads: map[string]time.Time{}, names: map[string]string{}}
	}
	b.lastSignOfLife = later(b.lastSignOfLife, in.Acked)
	bound := in.Promised.Bound
	for _, s := range in.Sights {
		if s.Store != "" && s.Name != "" {
			b.names[s.Store] = s.Name
		}
		if s.Boot != in.Boot || s.Boot == "" {
			continue
		}
		// Its last write began before the read that saw it ended.
		b.lastSignOfLife = later(b.lastSignOfLife, s.ChangedAt.Add(cmp.Or(s.ChangeTook, in.ReadTimeout)))
		b.lastSignOfLife = later(b.lastSignOfLife, s.HelperWrote)
		if !s.Verified {
			continue // A reader that lost the store may report an old record.
		}
		bound = max(bound, s.Watchdog)
		if s.Watchdog > 0 && s.Store != "" && !s.HelperUnread {
			b.reads[s.Store] = later(b.reads[s.Store], s.ReadAt)
		}
	}
	if !in.Promised.Armed() || in.Boot == "" {
		return TimeCount{State: TimeUnarmed, Boot: in.Boot, Why: in.wording().unarmed}
	}
	c := TimeCount{Boot: in.Boot, Bound: bound}
	if why := contradicts(in); why != "" {
		c.State, c.Why = TimeUnarmed, why
		c.Withdrawn = slices.ContainsFunc(in.Sights, func(s HeartbeatObservation) bool {
			return s.Verified && s.Boot == in.Boot && s.Watchdog <= 0 && slices.Contains(in.Promised.Stores, s.Store)
		})
		return c
	}
	b.compareWithDeadline(in, &c)
	return c
}

// contradicts returns how a host's heartbeats contradict its registered watchdog, or "". Only verified
// records count, because a reader that lost the store reports old ones. On an undeclared store, the record
// may predate the arming unless it was the last to change.
func contradicts(in TimeInput) string {
	var newest HeartbeatObservation
	words := in.wording()
	for _, s := range in.Sights {
		declared := slices.Contains(in.Promised.Stores, s.Store)
		switch {
		case s.Boot == in.Boot && s.Boot != "" && s.Moving:
			return fmt.Sprintf("%s, because %s still sees its heartbeat on store %s", words.willNot, s.Reader, s.storeName())
		case s.Boot == "" || !s.Verified:
			continue
		case s.Boot != in.Boot && declared:
			return fmt.Sprintf("%s gives no proof, because its heartbeat on store %s is from another boot (read by %s)", words.subject, s.storeName(), s.Reader)
		case s.Boot != in.Boot:
			continue
		case declared && s.Watchdog <= 0:
			return fmt.Sprintf("its heartbeat on store %s reports %s (read by %s)", s.storeName(), words.disarmed, s.Reader)
		}
		if (declared || s.Changed) && s.ChangedAt.After(newest.ChangedAt) {
			newest = s
		}
	}
	if newest.Boot != "" && newest.Watchdog <= 0 {
		return fmt.Sprintf("its last heartbeat on store %s reports %s (read by %s)", newest.storeName(), words.disarmed, newest.Reader)
	}
	return ""
}

// compareWithDeadline compares the reads of the declared stores with the deadline.
func (b *ByTime) compareWithDeadline(in TimeInput, c *TimeCount) {
	words := in.wording()
	if b.lastSignOfLife.IsZero() {
		c.State, c.Why = TimeUnknown, words.subject+" gives no proof, because the time of its last heartbeat is not known"
		return
	}
	over := b.lastSignOfLife.Add(WatchdogWait(c.Bound))
	if left := over.Sub(in.Now); left > 0 {
		c.Left = left
	}
	c.State = TimeProved
	for _, store := range in.Promised.Stores {
		read, ever := b.reads[store]
		switch {
		case ever && !read.Before(over):
		// A store that was read recently is expected to be read again in time.
		case ever && c.Left > 0 && in.Now.Sub(read) <= 2*in.ReadTimeout+timeMargin:
			c.State = TimeWaiting
		case ever && c.Left == 0 && in.Now.Sub(over) <= 2*in.ReadTimeout+timeMargin:
			c.State, c.Left = TimeWaiting, time.Second
		default:
			c.State, c.Left = TimeUnknown, 0
			c.Why = words.subject + " gives no proof, because no host can reliably read store " + b.storeName(store)
			if slices.ContainsFunc(in.Sights, func(s HeartbeatObservation) bool { return s.Store == store && s.Verified && s.HelperUnread }) {
				c.Why = words.subject + " gives no proof, because its helper's heartbeat cannot be read on store " + b.storeName(store)
			}
			return
		}
	}
	if c.State == TimeWaiting {
		// The remaining time is left out, because holds store this text.
		c.Why = fmt.Sprintf(words.waiting, plain.Duration(cmp.Or(words.term, c.Bound)))
		return
	}
	c.Left = 0
	c.Why = fmt.Sprintf(words.proved, b.list(in.Promised.Stores), plain.Duration(in.Now.Sub(b.lastSignOfLife)), plain.Duration(cmp.Or(words.term, c.Bound)))
}

func (b *ByTime) storeName(store string) string { return cmp.Or(b.names[store], store) }

func (b *ByTime) list(stores []string) string {
	names := make([]string, len(stores))
	for i, s := range stores {
		names[i] = b.storeName(s)
	}
	return strings.Join(names, ", ")
}

func (s HeartbeatObservation) storeName() string { return cmp.Or(s.Name, s.Store, "?") }

// Told sets ReadAt and ChangedAt from the ages that the reader reported. It measured them on its own
// clock, between the caller's instants asked and received. Each clock may be off by up to 1 %.
func (s HeartbeatObservation) Told(asked, received time.Time, readAge, changedAge time.Duration) HeartbeatObservation {
	const whole = time.Millisecond // the resolution of reported ages
	s.ReadAt = asked.Add(-readAge - readAge/remoteClockDriftDivisor)
	s.ChangedAt = received.Add(-changedAge + changedAge/remoteClockDriftDivisor + whole)
	s.ChangeTook += s.ChangeTook / remoteClockDriftDivisor
	return s
}

// WatchdogWait returns how long after a host's last sign of life a watchdog with this bound must have
// reset it, with margins for clocks.
func WatchdogWait(bound time.Duration) time.Duration {
	return bound + bound/clockDriftDivisor + timeMargin
}
