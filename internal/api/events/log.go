// Package events buffers the latest events from an agent's copy of the ledger and streams them to
// clients. Every voter has the same events with the same IDs, so a client that loses one agent can
// resume at any other.
package events

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// MinRetained is the minimum number of recent events that a Log retains for reconnecting clients.
const MinRetained = 4096

// ID is a position in the event stream: the ledger's generation, the Raft log index, and the event's
// number within that log entry, starting at 1. A position need not have an event; it covers all events
// up to that point.
type ID struct {
	Generation, Index uint64
	N                 int
}

// String returns the ID's wire format.
func (id ID) String() string { return fmt.Sprintf("%d.%d.%d", id.Generation, id.Index, id.N) }

// ParseID reads what String wrote.
func ParseID(s string) (id ID, err error) {
	parts := strings.Split(s, ".")
	if len(parts) == 3 {
		n := uint64(0)
		for i, into := range []*uint64{&id.Generation, &id.Index, &n} {
			if *into, err = strconv.ParseUint(parts[i], 10, 63); err != nil {
				break
			}
		}
		if id.N = int(n); err == nil {
			return id, nil
		}
	}
	return ID{}, fmt.Errorf("%.60q is not the id of an event", s)
}

// compare orders ids. Those of a newer generation are later.
func (id ID) compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Generation, o.Generation), cmp.Compare(id.Index, o.Index), cmp.Compare(id.N, o.N))
}

// record is an event with its parsed ID.
type record struct {
	id    ID
	event *sharedEvent
}

// sharedEvent is an event that is encoded once, however many streams send it.
type sharedEvent struct {
	client.Event
	once    sync.Once
	encoded []byte
}

func (e *sharedEvent) encode() []byte {
	e.once.Do(func() { e.encoded = encode(nil, e.Event) })
	return e.encoded
}

// Log buffers the latest events. Slow readers never block it.
type Log struct {
	mu   sync.Mutex
	kept []record
	// first is the sequence number of kept[0]. RecordGap skips a number, so that every reader notices the gap.
	first uint64
	since ID // all events after it are kept
	at    ID // the end of the latest log entry
	more  chan struct{}

	listening sync.Mutex
	streams   int
	listeners map[string]int // number of streams by caller
}

// NewLog returns an empty log.
func NewLog() *Log { return &Log{more: make(chan struct{}), listeners: map[string]int{}} }

// Add appends the events of one Raft log entry. It must be called in log order. Events without a time
// get the time at.
func (l *Log) Add(generation, index uint64, at time.Time, events []ledger.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at = ID{generation, index, len(events)}
	if len(events) == 0 {
		return
	}
	for i, e := range events {
		id := ID{generation, index, i + 1}
		if e.At.IsZero() {
			e.At = at
		}
		l.kept = append(l.kept, record{id, &sharedEvent{
			ID: id.String(), At: e.At, Kind: e.Kind, Host: e.Host, VM: e.VM, Incident: e.Incident, Text: e.Text,
			Message: e.Text, VMName: e.VMName,
		}})
	}
	if old := len(l.kept) - MinRetained; old > MinRetained/4 { // Trim in batches, not on every call.
		l.since = l.kept[old-1].id
		l.kept, l.first = slices.Clone(l.kept[old:]), l.first+uint64(old)
	}
	l.wake()
}

// endOfEntry is an ID.N that sorts after all events of a log entry whose event count is unknown.
const endOfEntry = 1 << 30

// RecordGap records that the ledger was replaced by a newer snapshot, so the events in between are lost.
func (l *Log) RecordGap(generation, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at = ID{generation, index, endOfEntry}
	l.since, l.first, l.kept = l.at, l.first+uint64(len(l.kept))+1, nil
	l.wake()
}

func (l *Log) wake() {
	close(l.more)
	l.more = make(chan struct{})
}

// From selects where a stream starts.
type From struct {
	After *ID // resume after this position; if nil, Latest applies
	// Latest is the number of past events to send first.
	Latest int
}

// reader is a cursor into the log. It is not safe for concurrent use.
type reader struct {
	log   *Log
	from  From
	begun bool
	next  uint64 // sequence number of the next event
	after ID     // the client already has the events up to this position
}

// batch is the maximum number of events in a page.
const batch = 256

// page is the result of one read.
type page struct {
	// gap is set if the reader has missed events. It is the position after which the page resumes.
	gap    *ID
	events []*sharedEvent
	at     ID // the reader's position after this page
	// hasMore is set if more events are already available. Otherwise, more is closed when some arrive.
	hasMore bool
	more    <-chan struct{}
}

// read returns the events that were added since the previous read.
func (r *reader) read() page {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.at.Generation == 0 { // this agent has no ledger yet
		return page{more: l.more}
	}
	missed := !r.begun && !r.begin()
	if r.next < l.first {
		missed, r.next, r.after = true, l.first, ID{}
	}
	p := page{at: l.at, more: l.more}
	todo := l.kept[r.next-l.first:]
	if missed {
		before := l.since
		if done := len(l.kept) - len(todo); done > 0 {
			before = l.kept[done-1].id
		}
		p.gap = &before
	}
	if len(todo) > batch {
		todo, p.at, p.hasMore = todo[:batch], todo[batch-1].id, true
	}
	r.next += uint64(len(todo))
	for _, e := range todo {
		// This agent may lag behind the one that the client used before.
		if e.id.compare(r.after) > 0 {
			p.events = append(p.events, e.event)
		}
	}
	if p.at.compare(r.after) < 0 {
		p.at = r.after
	}
	return p
}

// begin sets the reader's start position. It returns false if some requested events are no longer available.
func (r *reader) begin() bool {
	l := r.log
	r.begun = true
	if r.from.After == nil {
		r.next = l.first + uint64(len(l.kept)-min(r.from.Latest, len(l.kept)))
		return true
	}
	id := *r.from.After
	i, found := slices.BinarySearchFunc(l.kept, id, func(r record, id ID) int { return r.id.compare(id) })
	if found {
		i++
	}
	r.next = l.first + uint64(i)
	if id.Generation != l.at.Generation || id.compare(l.since) < 0 {
		return false
	}
	r.after = id
	return true
}
