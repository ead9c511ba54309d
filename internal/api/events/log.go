// Package events keeps the latest events of one agent's copy of the ledger and
// sends them to whoever listens. Every voter has the same events with the same IDs,
// so that a listener who loses one agent goes on at any other.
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

// Keep is how many events a Log keeps for those who come back.
const Keep = 4096

// ID is the place of an event: the generation of the ledger, the log entry, and the
// number of the event in it, from 1. Between two events it stands for all up to there.
type ID struct {
	Generation, Index uint64
	N                 int
}

// String is the form for the wire.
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

// record is an event with its place.
type record struct {
	id    ID
	event client.Event
}

// Log keeps the latest events. It never waits for those who read it.
type Log struct {
	mu   sync.Mutex
	kept []record
	// first numbers kept[0] among all that were ever kept. It is raised by one more when
	// events were missed, so that no reader overlooks it.
	first uint64
	since ID // all events after it are kept
	at    ID // the end of the latest log entry
	more  chan struct{}

	listening sync.Mutex
	streams   int
	listeners map[string]int // how many streams each has
}

// NewLog returns an empty log.
func NewLog() *Log { return &Log{more: make(chan struct{}), listeners: map[string]int{}} }

// Add takes what a log entry means for people, in the order of the log. At stamps the
// events that have no time of their own.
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
		l.kept = append(l.kept, record{id, client.Event{
			ID: id.String(), At: e.At, Kind: e.Kind, Host: e.Host, VM: e.VM, Incident: e.Incident, Text: e.Text,
			Message: e.Text, VMName: e.VMName,
		}})
	}
	if old := len(l.kept) - Keep; old > Keep/4 { // not at each entry
		l.since = l.kept[old-1].id
		l.kept, l.first = slices.Clone(l.kept[old:]), l.first+uint64(old)
	}
	l.wake()
}

// whole is the number behind all events of an entry of which nobody knows how many it had.
const whole = 1 << 30

// Jump says that the ledger was replaced by a newer copy: what happened between is
// not known.
func (l *Log) Jump(generation, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at = ID{generation, index, whole}
	l.since, l.first, l.kept = l.at, l.first+uint64(len(l.kept))+1, nil
	l.wake()
}

func (l *Log) wake() {
	close(l.more)
	l.more = make(chan struct{})
}

// From says where a reader begins.
type From struct {
	After *ID // what is known already; nil: Latest counts
	// Latest is how many of the events before now come first.
	Latest int
}

// reader is one who reads the log. It belongs to one goroutine.
type reader struct {
	log   *Log
	from  From
	begun bool
	next  uint64 // the number of the event that comes next
	after ID     // events up to it are known already
}

// batch is how many events are taken from a log at once.
const batch = 256

// page is what a reader found.
type page struct {
	// gap is set when events before these are lost for this reader: they go on after it.
	gap    *ID
	events []client.Event
	at     ID // up to here the reader knows everything now
	// rest says that there is more already. Else the channel is closed when there is.
	rest bool
	more <-chan struct{}
}

// read takes what came since the last time.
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
		todo, p.at, p.rest = todo[:batch], todo[batch-1].id, true
	}
	r.next += uint64(len(todo))
	for _, e := range todo {
		// This agent may be behind the one that its reader heard before.
		if e.id.compare(r.after) > 0 {
			p.events = append(p.events, e.event)
		}
	}
	if p.at.compare(r.after) < 0 {
		p.at = r.after
	}
	return p
}

// begin finds where to begin, and says whether nothing is missing there.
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
