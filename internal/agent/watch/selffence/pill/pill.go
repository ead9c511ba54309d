// Package pill decides whether a host obeys a poison pill: a request to reset itself, which the master writes to
// the host's mailbox on a heartbeat store. The package does no I/O. It takes the mailboxes' contents and the
// master's answers, and returns whether to ask the master for confirmation and whether to reset.
package pill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// The defaults of Config.
const (
	// DefaultMasterTimeout is how long a host tries to reach a master before it obeys. It allows several requests of one
	// second each.
	DefaultMasterTimeout = 5 * time.Second
	// DefaultMaxReadAge is the maximum age of a mailbox reading: a few heartbeat intervals.
	DefaultMaxReadAge = 4 * time.Second
	// DefaultMaxStepGap is the longest pause between two steps. After a longer one the wait starts again, because a stalled
	// process has not been trying to reach a master.
	DefaultMaxStepGap = time.Second
)

// maxVoid bounds the list of withdrawn or rejected pills.
const maxVoid = 32

// Config holds the settings for one boot of a host. Zero durations select the defaults.
type Config struct {
	Boot haven.BootID
	// Enabled is set if the host obeys pills.
	Enabled                               bool
	MasterTimeout, MaxReadAge, MaxStepGap time.Duration
}

// Mailbox is the content of one mailbox at its latest reading.
type Mailbox struct {
	Store  string
	Read   time.Time // start of that reading
	Pill   storagebeat.Pill
	Sealed bool // the pill is signed with the cluster's key
}

// Name identifies a pill by its fence attempt and the master term in which it was written.
type Name struct {
	Incident haven.IncidentID
	Attempt  uint32
	Term     haven.Term
}

func nameOf(p storagebeat.Pill) Name { return Name{p.Incident, p.Attempt, p.Term} }

// notAfter reports whether n belongs to the same incident as m, and was written no later.
func (n Name) notAfter(m Name) bool {
	return n.Incident == m.Incident && cmp.Or(n.Term.Compare(m.Term), cmp.Compare(n.Attempt, m.Attempt)) <= 0
}

// Answer is a master's reply about a pill, given after it verified its leadership. Valid is set if the pill is
// still valid.
type Answer struct {
	Name
	Valid bool
	Why   string
}

// Input holds the observations for one step.
type Input struct {
	Mailboxes []Mailbox
	// HighestTerm is the newest term that this host knows.
	HighestTerm haven.Term
	// LastAckAt is when a master last accepted a report from this host, or zero if none has.
	LastAckAt time.Time
	Answers   []Answer // since the last step
	// WasSuspended is set if the machine was suspended since the last step, which the monotonic clock does not show.
	WasSuspended bool
}

// Output is the decision of one step.
type Output struct {
	// ToConfirm is the pill to ask a master about; nil for none.
	ToConfirm *storagebeat.Pill
	// Obey is the pill to obey now, or nil. Why is the reason.
	Obey *storagebeat.Pill
	Why  string
	// Ignored lists the pills that are rejected without asking a master.
	Ignored []Ignored
}

// Ignored is a rejected pill and the reason for rejecting it.
type Ignored struct {
	Store string
	Pill  storagebeat.Pill
	Why   string
}

// Machine tracks the pending pill and the void ones. It is not safe for concurrent use.
type Machine struct {
	cfg       Config
	void      []Name // withdrawn, or rejected by a master
	last      time.Time
	name      Name      // of the pending pill
	since     time.Time // start of the wait for a master; zero if no pill is pending
	confirmed bool      // a master has confirmed the pending pill
}

// New returns a machine that knows of no pill.
func New(cfg Config) *Machine {
	cfg.MasterTimeout = cmp.Or(cfg.MasterTimeout, DefaultMasterTimeout)
	cfg.MaxReadAge = cmp.Or(cfg.MaxReadAge, DefaultMaxReadAge)
	cfg.MaxStepGap = cmp.Or(cfg.MaxStepGap, DefaultMaxStepGap)
	return &Machine{cfg: cfg}
}

// Configure changes whether pills are obeyed, and how old a read may be. Void pills stay void.
func (m *Machine) Configure(enabled bool, fresh time.Duration) {
	m.cfg.Enabled, m.cfg.MaxReadAge = enabled, fresh
}

// Step evaluates the input. now must not decrease between calls.
func (m *Machine) Step(now time.Time, in Input) (out Output) {
	stalled := in.WasSuspended || (!m.last.IsZero() && now.Sub(m.last) > m.cfg.MaxStepGap)
	m.last = now
	m.recordVoid(in)
	var best *storagebeat.Pill
	for _, l := range in.Mailboxes {
		if l.Pill.Withdrawn || l.Read.IsZero() || now.Sub(l.Read) > m.cfg.MaxReadAge {
			continue // A pill in an old reading may have been withdrawn since.
		}
		if why := m.ignoreReason(l, in.HighestTerm); why != "" {
			out.Ignored = append(out.Ignored, Ignored{l.Store, l.Pill, why})
			continue
		}
		if p := l.Pill; best == nil || newer(p, *best) {
			best = &p
		}
	}
	if best == nil {
		m.since = time.Time{}
		return out
	}
	if name := nameOf(*best); m.since.IsZero() || name != m.name {
		m.name, m.since, m.confirmed = name, now, false
	} else if stalled {
		m.since = now
	}
	for _, a := range in.Answers {
		m.confirmed = m.confirmed || (a.Name == m.name && a.Valid)
	}
	silent := now.Sub(m.since)
	if in.LastAckAt.After(m.since) {
		silent = now.Sub(in.LastAckAt)
	}
	switch {
	case m.confirmed:
		out.Obey, out.Why = best, "the master confirmed it"
	case silent >= m.cfg.MasterTimeout:
		out.Obey, out.Why = best, fmt.Sprintf("no master was reached for %s", silent.Round(time.Millisecond))
	default:
		out.ToConfirm = best
	}
	return out
}

// recordVoid records the pills that were withdrawn or rejected. They stay void even if a store reverts to older
// content.
func (m *Machine) recordVoid(in Input) {
	for _, l := range in.Mailboxes {
		if l.Sealed && l.Pill.Withdrawn {
			m.markVoid(nameOf(l.Pill))
		}
	}
	for _, a := range in.Answers {
		if !a.Valid {
			m.markVoid(a.Name)
		}
	}
}

func (m *Machine) markVoid(n Name) {
	if slices.ContainsFunc(m.void, n.notAfter) {
		return
	}
	m.void = append(slices.DeleteFunc(m.void, func(o Name) bool { return o.notAfter(n) }), n)
	if len(m.void) > maxVoid {
		m.void = slices.Delete(m.void, 0, 1)
	}
}

// ignoreReason returns why a pill is rejected without asking a master, or "". The most informative reason comes
// first.
func (m *Machine) ignoreReason(l Mailbox, highest haven.Term) string {
	p := l.Pill
	switch {
	case !l.Sealed:
		return "it is not signed with this cluster's gossip key"
	case p.Boot != m.cfg.Boot:
		return "it is for boot " + string(p.Boot)
	case p.Term.Older(highest):
		return fmt.Sprintf("it is from term %s, which is older than %s", p.Term, highest)
	case slices.ContainsFunc(m.void, nameOf(p).notAfter):
		return "it was withdrawn, or a master reported that it is no longer valid"
	case !m.cfg.Enabled:
		return "fencing.poison_pill is off for this host"
	}
	return ""
}

// newer reports whether p comes after q, by term, then incident, then attempt.
func newer(p, q storagebeat.Pill) bool {
	return cmp.Or(p.Term.Compare(q.Term), cmp.Compare(p.Incident, q.Incident), cmp.Compare(p.Attempt, q.Attempt)) > 0
}
