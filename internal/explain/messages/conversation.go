package messages

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/notify"
)

// Input is what one step sees.
type Input struct {
	// Status must have all of its summaries.
	Status client.Status
	// Failures are the summaries of failures that are over, by ID. Each is reported once, even if no status showed it.
	Failures map[string]client.Summary
	// Learning is set while a new master still lacks reports. Only VMs that are down in an incident are reported then.
	Learning bool
	// RemindEvery is the time after which an entry that needs action, or keeps VMs down, is reported again.
	RemindEvery time.Duration
}

// Message is a notification for people, with what to record once it has been delivered.
type Message struct {
	// Event is zero if there is only something to record.
	Event   notify.Event
	Records []Record
	// Failures are the IDs of those that it reports.
	Failures []string
}

// Conversation compares the status with what people were told.
type Conversation struct {
	told     map[client.Subject]Record
	seen     map[client.Subject]observation
	goneAt   map[client.Subject]time.Time
	failures map[string]failureState
	// bootsSince says since when each host that may be booting has been seen with power.
	bootsSince map[client.Subject]time.Time
	// consequences are the risks that appeared together with a failure.
	consequences map[client.Subject]bool

	lastAt       time.Time // of the latest message
	lastSeverity notify.Severity
}

type failureState struct {
	since    time.Time
	reported bool
}

// New returns a conversation that goes on after the given records, oldest first.
func New(records []Record) *Conversation {
	c := &Conversation{told: map[client.Subject]Record{}}
	for _, r := range records {
		c.told[r.subject] = r
	}
	return c
}

// Records returns the latest record of each subject, oldest first, as New takes them.
func (c *Conversation) Records() []Record {
	return slices.SortedFunc(maps.Values(c.told), func(a, b Record) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Encode(), b.Encode()))
	})
}

// Step returns the message that is due, if any.
func (c *Conversation) Step(now time.Time, in Input) (Message, bool) {
	r := c.read(now, in.Status)
	c.observe(now, r, in)
	news, waiting := c.news(now, r, in)
	if !news.isDue && (waiting || !c.endIsDue(now, r)) {
		return Message{}, false
	}
	m := c.compose(now, r, news)
	if now.Sub(c.lastAt) < gap && m.Event.Severity <= c.lastSeverity {
		return Message{}, false
	}
	for _, record := range m.Records {
		c.told[record.subject] = record
	}
	for _, id := range m.Failures {
		c.failures[id] = failureState{reported: true}
	}
	if m.Event.Kind != "" {
		c.lastAt, c.lastSeverity = now, m.Event.Severity
	}
	return m, true
}

// Watch is a step for a time in which no message may be sent. It notes since when each entry has lasted, so that
// the usual delays do not begin only after that time.
func (c *Conversation) Watch(now time.Time, st client.Status) {
	c.observe(now, c.read(now, st), Input{Status: st})
}

// keepsEndsFor is how long the record of an end is kept. Its time makes the ID of the next message about that subject a new one.
const keepsEndsFor = 8 * 24 * time.Hour

func (c *Conversation) observe(now time.Time, r *reading, in Input) {
	seen := map[client.Subject]observation{}
	for _, e := range r.entries {
		if e.explained {
			continue
		}
		seen[e.Subject] = c.seen[e.Subject].update(now, e.state)
	}
	goneAt := map[client.Subject]time.Time{}
	for subject, told := range c.told {
		switch {
		case told.over && now.Sub(told.At) > keepsEndsFor:
			delete(c.told, subject)
		case !told.over && !in.Learning && r.isOver(subject):
			goneAt[subject] = cmp.Or(c.goneAt[subject], now)
		}
	}
	failures := map[string]failureState{}
	for id := range in.Failures {
		failures[id] = cmp.Or(c.failures[id], failureState{since: now})
	}
	c.seen = seen
	c.goneAt = goneAt
	c.failures = failures
}

// open returns what people were told about a subject, unless they were told that it is over.
func (c *Conversation) open(subject client.Subject) (Record, bool) {
	told, known := c.told[subject]
	return told, known && !told.over
}

// news are the changes that the next message would report.
type news struct {
	entries  []entry
	failures map[string]client.Summary
	// isDue is set if one of them has lasted long enough to cause a message.
	isDue bool
}

// news returns the changes to report now. waiting is set if another one is about to be due.
func (c *Conversation) news(now time.Time, r *reading, in Input) (n news, waiting bool) {
	for _, e := range r.entries {
		at, changed := c.dueAt(e, in)
		told, _ := c.open(e.Subject)
		restartsVMs := e.down && e.Of == "incident"
		switch {
		case !changed, in.Learning && !restartsVMs:
		case now.Add(joinsWithin).Before(at):
			waiting = waiting || (e.need != needsNothing && c.differs(e, told.state, in.Status))
		default:
			n.entries = append(n.entries, e)
			n.isDue = n.isDue || !now.Before(at)
			waiting = true
		}
	}
	delay := settles
	if slices.ContainsFunc(r.entries, entry.isFailoverInProgress) {
		delay = waitsForOthers
	}
	n.failures = map[string]client.Summary{}
	for id, s := range in.Failures {
		if f := c.failures[id]; !f.reported && !in.Learning {
			n.failures[id] = s
			n.isDue = n.isDue || now.Sub(f.since) >= delay
			waiting = true
		}
	}
	return n, waiting
}

// dueAt returns when an entry is to be reported, and false if there is nothing to say about it.
func (c *Conversation) dueAt(e entry, in Input) (time.Time, bool) {
	o := c.seen[e.Subject]
	told, known := c.open(e.Subject)
	switch {
	case e.explained:
		return time.Time{}, false
	case !known && e.need == needsNothing && e.Of == summary.OfPlanned && !e.stopsFailover: // It may take days.
		return time.Time{}, false
	case !known:
		at := o.needsSince.Add(firstDelay(e, c.knowOfVMsDown()))
		if settled := o.newsSince(state{}).Add(settles); !e.down && settled.After(at) {
			return settled, true
		}
		return at, true
	case c.differs(e, told.state, in.Status):
		return o.newsSince(told.state).Add(changeDelay(e, told.state)), true
	}
	return told.At.Add(in.RemindEvery), in.RemindEvery > 0 && (e.down || e.need == needsAction)
}

// differs reports whether an entry says something else than people were told. It is no news which of several entries
// the VMs are down for, as long as people know that some are.
func (c *Conversation) differs(e entry, told state, st client.Status) bool {
	switch {
	case e.need != told.need, e.advice != told.advice:
		return true
	case e.down && !told.down:
		return !c.knowOfVMsDown()
	}
	return told.down && !e.down && st.VMsUp >= st.VMs
}

func (c *Conversation) knowOfVMsDown() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.told)), func(r Record) bool { return r.down && !r.over })
}

// endIsDue reports whether a subject that people know of has been over for long enough. Subjects that end one after
// another share a message.
func (c *Conversation) endIsDue(now time.Time, r *reading) (due bool) {
	goesOn := func(e entry) bool {
		_, known := c.open(e.Subject)
		return !e.explained && (known || e.need != needsNothing)
	}
	usual := endLasts
	if slices.ContainsFunc(r.entries, goesOn) {
		usual = partialEndLasts
	}
	for subject, since := range c.goneAt {
		if now.Sub(since) < endLasts {
			return false
		}
		due = due || now.Sub(since) >= max(usual, rulesFor(subject.Topic).endsAfter)
	}
	return due
}
