package cluster

import (
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
)

// State is a member's state according to gossip.
type State string

// The states of a member. Suspicion is internal to memberlist and not shown: a
// suspect is alive until it is dead.
const (
	StateUnknown State = "unknown" // a configured host that was not seen since this agent started
	StateAlive   State = "alive"   // it answers probes, or another member reports it alive
	StateDead    State = "dead"    // it stopped answering without an announcement
	StateLeft    State = "left"    // it announced its leave, and is gone
)

// Stranger is the reason why a gossip member is an unknown member: its name or its address does
// not match a configured host.
type Stranger string

// The reasons for an unknown member.
const (
	StrangerNone    Stranger = ""        // a configured host at its configured address
	StrangerName    Stranger = "name"    // no host of this name is configured
	StrangerAddress Stranger = "address" // the host is configured with another address
)

// Member is what gossip reports about one host. It is unverified, so nothing destructive may follow from
// it alone.
type Member struct {
	// Host is a configured host's ID, or the name that an unknown member claims.
	Host haven.HostID
	// Addr is the member's gossip address. It is invalid until the member has been seen.
	Addr netip.AddrPort
	// Self marks this agent.
	Self  bool
	State State
	// Age is how long the member has been in State, by this agent's monotonic
	// clock. For StateUnknown it is the time since the agent started.
	Age time.Duration
	// Leave is the reason given by a member that has left, or, while it is
	// alive, by one that is about to. It is never that of an earlier session.
	Leave haven.LeaveReason
	// Stranger is not empty if the member must not be taken for a configured host.
	Stranger Stranger
	// Conflicts counts the claims to this name from another address while this
	// member was alive or not long dead.
	Conflicts uint64
	// Meta is the last readable announcement. MetaError is set if the newest was unreadable.
	Meta      Meta
	MetaError string
}

// Trusted reports whether the member is alive, is configured and has valid metadata,
// so that its metadata may be used as a hint.
func (m Member) Trusted() bool {
	return m.State == StateAlive && m.Stranger == StrangerNone && m.MetaError == ""
}

// EventKind says what changed.
type EventKind string

// The kinds of events.
const (
	EventJoined   EventKind = "joined"   // a configured host became alive
	EventUpdated  EventKind = "updated"  // its meta or its announcement to leave changed
	EventDied     EventKind = "died"     // it is dead
	EventLeft     EventKind = "left"     // it has left; Member.Leave says why
	EventStranger EventKind = "stranger" // anything changed about a member that is not a configured host at its address
	EventConflict EventKind = "conflict" // another address claims Member's name; at most once a minute for each name
	EventResync   EventKind = "resync"   // events were lost: read Members
)

// Event is one change. Member is its subject as it was right after the change;
// it is empty in EventResync.
type Event struct {
	Kind   EventKind
	Member Member
	// Detail is for display.
	Detail string
}

// maxEvents bounds the events that wait for the consumer.
const maxEvents = 256

// eventQueue buffers events between memberlist's callbacks, which must not block, and the consumer, which
// may. It is not safe for concurrent use.
type eventQueue struct{ events []Event }

// push appends events. When they do not fit, all that wait are replaced by one
// EventResync, and push returns how many were lost.
func (m *eventQueue) push(events []Event) int {
	if len(m.events)+len(events) <= maxEvents {
		m.events = append(m.events, events...)
		return 0
	}
	lost := len(m.events) + len(events)
	m.events = append(m.events[:0], Event{Kind: EventResync, Detail: "the event queue overflowed"})
	return lost
}

func (m *eventQueue) pop() (Event, bool) {
	if len(m.events) == 0 {
		m.events = nil // Give the memory of a burst back.
		return Event{}, false
	}
	e := m.events[0]
	m.events = m.events[1:]
	return e, true
}
