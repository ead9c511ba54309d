package notify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/plain"
)

// Limits holds the rate limits, the retry policy and the queue size for one target.
type Limits struct {
	// PerMinute is the maximum number of messages in any minute, at least 1. Further events are combined
	// into a summary. For a critical message, only other critical messages count.
	PerMinute int
	// Gap is the minimum time between a delivery and the next message.
	Gap time.Duration
	// MaxQueued is the maximum queue length, at least 1. Beyond it, the least severe events are dropped.
	MaxQueued int
	// ReminderInterval is the minimum time before an event for an ongoing condition is sent again. Repetitions
	// during that time are only counted.
	ReminderInterval time.Duration
	// RepeatInterval is like ReminderInterval for all other events. It suppresses only rapid duplicates.
	RepeatInterval time.Duration
	// FirstPause is the retry delay after the first failure. It doubles with each failure, up to MaxPause.
	FirstPause, MaxPause time.Duration
	// MaxAge is how old a waiting event may become before it is dropped.
	MaxAge time.Duration
	// MaxPermanentErrors is the number of permanent errors after which a message is dropped, so that it does not
	// block the queue.
	MaxPermanentErrors int
}

// DefaultLimits returns the limits that match the default configuration.
func DefaultLimits() Limits {
	return Limits{
		PerMinute: 10, MaxQueued: 500, ReminderInterval: time.Hour, RepeatInterval: time.Minute,
		FirstPause: 5 * time.Second, MaxPause: time.Minute, MaxAge: 24 * time.Hour, MaxPermanentErrors: 5,
	}
}

// MaxRetryAfter caps the delay that a target can request.
const MaxRetryAfter = 10 * time.Minute

// summaryEvents is the number of events that a summary lists individually.
const summaryEvents = 5

// maxHistory bounds the number of event IDs that a queue remembers.
const maxHistory = 4096

// Message is one delivery to a target: a single event, or a summary of several.
type Message struct {
	Event
	// Count is how often the event was reported since its last delivery, including this time.
	Count int
	// Number counts the earlier deliveries of the same event.
	Number int
	// Dropped is how many events were dropped since the last message.
	Dropped int
	// Summary has the kinds and their counts, and First the first few events, the
	// most severe first. Both are empty unless the message is a summary.
	Summary []KindCount
	First   []Event
}

// KindCount is how many events there are of a kind.
type KindCount struct {
	Kind  string `json:"kind"`
	Count int    `json:"count"`
}

// Queue decides which messages are sent to one target, and when. It reads no clock and does no I/O. It
// is not safe for concurrent use.
type Queue struct {
	limits  Limits
	ongoing func(kind string) bool // see Kind.Ongoing
	waiting []*entry               // in order of arrival
	history map[string]*record
	seq     int64

	// all paces the messages that are not critical, and counts every attempt. critical counts only the
	// attempts of critical messages, so that lesser ones never use up their rate or prolong their retry delay.
	all, critical pace

	inFlight  []*entry  // the entries that Next returned, most severe first, until Sent or Failed is called
	reported  int       // the Dropped count of the message in flight
	dropped   int       // dropped events that the target has not been informed of
	notBefore time.Time // the end of the pause that the target itself needs: Limits.Gap, or a delay that it requested
	batches   int64
	lost      uint64
}

type entry struct {
	Event
	seq      int64
	count    int
	number   int
	refusals int
	added    time.Time
	sending  bool
}

// record is the delivery history of one event ID.
type record struct {
	sent     time.Time // time of the last delivery; zero if there was none
	number   int       // Message.Number of the next delivery
	severity Severity  // of the last delivery
	skipped  int       // repetitions suppressed since the last delivery
	used     int64
}

// NewQueue returns an empty queue. ongoing reports whether a kind describes an ongoing condition.
func NewQueue(l Limits, ongoing func(kind string) bool) *Queue {
	l.PerMinute, l.MaxQueued = max(l.PerMinute, 1), max(l.MaxQueued, 1)
	return &Queue{limits: l, ongoing: ongoing, history: map[string]*record{}}
}

// Add queues an event. A repetition of a queued or recently sent event is only counted, unless it is more
// severe than the one that was sent.
func (q *Queue) Add(now time.Time, e Event) {
	q.seq++
	if w := q.find(e.ID); w != nil {
		w.count++
		if e.Severity >= w.Severity {
			w.Event = e // Keep the latest text.
		}
		return
	}
	m := q.record(e.ID)
	sentRecently := !m.sent.IsZero() && now.Sub(m.sent) < q.repeatInterval(e.Kind)
	if sentRecently && e.Severity <= m.severity {
		m.skipped++
		return
	}
	w := &entry{Event: e, seq: q.seq, count: 1 + m.skipped, number: m.number, added: now}
	if m.number > 0 && q.ongoing(e.Kind) {
		w.Reminder = true
	}
	q.waiting = append(q.waiting, w)
	for len(q.waiting) > q.limits.MaxQueued {
		q.drop(q.victim())
	}
}

func (q *Queue) repeatInterval(kind string) time.Duration {
	if q.ongoing(kind) {
		return q.limits.ReminderInterval
	}
	return q.limits.RepeatInterval
}

// find returns the queued entry for an event ID, or nil. It ignores entries in flight, into which a
// repetition can no longer be merged.
func (q *Queue) find(id string) *entry {
	for _, w := range q.waiting {
		if w.ID == id && !w.sending {
			return w
		}
	}
	return nil
}

// record returns the history of an event ID, and creates it if necessary. If the table is full, it
// evicts the least recently used record.
func (q *Queue) record(id string) *record {
	m := q.history[id]
	if m == nil {
		if len(q.history) >= maxHistory {
			oldest, least := "", int64(0)
			for k, v := range q.history {
				if oldest == "" || v.used < least {
					oldest, least = k, v.used
				}
			}
			delete(q.history, oldest)
		}
		m = &record{}
		q.history[id] = m
	}
	m.used = q.seq
	return m
}

// victim returns the entry to drop from a full queue. Among the least severe entries it prefers those
// that are not in flight, and then the oldest.
func (q *Queue) victim() *entry {
	return slices.MinFunc(q.waiting, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), compareBool(a.sending, b.sending), cmp.Compare(a.seq, b.seq))
	})
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func (q *Queue) drop(w *entry) {
	q.remove(w)
	if w.sending {
		return // It counts as lost only if its delivery fails.
	}
	q.dropped++
	q.lost++
}

func (q *Queue) remove(w *entry) {
	q.waiting = slices.DeleteFunc(q.waiting, func(o *entry) bool { return o == w })
}

// Next returns the message to send now. If there is none, it returns the time at which to call again;
// zero means after the next Add. After it returns a message, the caller must call Sent or Failed to
// get another.
func (q *Queue) Next(now time.Time) (m Message, ok bool, retryAt time.Time) {
	if len(q.inFlight) > 0 {
		return Message{}, false, time.Time{}
	}
	q.expire(now)
	if len(q.waiting) == 0 {
		return Message{}, false, time.Time{}
	}
	pacing := &q.all
	if q.HasCritical() {
		pacing = &q.critical
	}
	left, due := pacing.allowance(now, q.limits.PerMinute)
	if q.notBefore.After(due) {
		due = q.notBefore
	}
	if now.Before(due) {
		return Message{}, false, due
	}
	batch := slices.Clone(q.waiting)
	slices.SortStableFunc(batch, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity), cmp.Compare(a.seq, b.seq))
	})
	if left > 1 || len(batch) == 1 {
		batch = batch[:1]
		m = Message{Event: batch[0].Event, Count: batch[0].count, Number: batch[0].number}
	} else { // The last message that the rate limit allows summarises the whole queue.
		m = q.summary(now, batch)
	}
	for _, w := range batch {
		w.sending = true
	}
	q.inFlight, q.reported, m.Dropped = batch, q.dropped, q.dropped
	q.all.attempted(now)
	if m.Severity == Critical {
		q.critical.attempted(now)
	}
	return m, true, time.Time{}
}

// HasCritical reports whether a critical event is queued.
func (q *Queue) HasCritical() bool {
	return slices.ContainsFunc(q.waiting, func(w *entry) bool { return w.Severity == Critical })
}

// clearDelays ends all pauses, except those of the rate limit.
func (q *Queue) clearDelays() {
	q.notBefore, q.all.retryAt, q.critical.retryAt = time.Time{}, time.Time{}, time.Time{}
}

// expire drops the entries that are older than MaxAge.
func (q *Queue) expire(now time.Time) {
	for _, w := range slices.Clone(q.waiting) {
		if now.Sub(w.added) > q.limits.MaxAge {
			q.drop(w)
		}
	}
}

func (q *Queue) summary(now time.Time, batch []*entry) Message {
	q.batches++
	worst := batch[0]
	m := Message{
		ID:   NewID(KindSummary, string(worst.By), now.UTC().Format("20060102T150405Z"), fmt.Sprint(q.batches)),
		Kind: KindSummary, Severity: worst.Severity, Cluster: worst.Cluster, By: worst.By, Time: now,
	}
	counts := map[string]int{}
	for _, w := range batch {
		counts[w.Kind] += w.count
		m.Count += w.count
		if len(m.First) < summaryEvents {
			m.First = append(m.First, w.Event)
		}
	}
	for kind, n := range counts {
		m.Summary = append(m.Summary, KindCount{kind, n})
	}
	slices.SortFunc(m.Summary, func(a, b KindCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Kind, b.Kind))
	})
	m.Title = clean(fmt.Sprintf("%s (and %s)", worst.Title, plain.Count(m.Count-1, "more event")), maxID)
	m.Text = fmt.Sprintf("%s in a short time. The most severe: %s", plain.Count(m.Count, "event"), worst.Text)
	m.Do, m.Also = cmp.Or(worst.Do, seeStatus), worst.Also
	return m
}

// Sent records that the message from Next was delivered.
func (q *Queue) Sent(now time.Time) {
	for _, w := range q.inFlight {
		q.remove(w)
		m := q.record(w.ID)
		m.sent, m.number, m.skipped, m.severity = now, w.number+1, 0, w.Severity
		q.mergeRepetition(m, w)
	}
	q.dropped -= q.reported
	q.clearInFlight()
	q.all.succeeded()
	q.critical.succeeded()
	q.notBefore = now.Add(q.limits.Gap)
}

// mergeRepetition handles a repetition that arrived while the event was in flight. The repetition stays queued
// if it is more severe than the delivered event, and is otherwise only counted.
func (q *Queue) mergeRepetition(m *record, sent *entry) {
	repeat := q.find(sent.ID)
	switch {
	case repeat == nil:
	case repeat.Severity > sent.Severity:
		repeat.number, repeat.Reminder = m.number, repeat.Reminder || q.ongoing(repeat.Kind)
	default:
		m.skipped += repeat.count
		q.remove(repeat)
	}
}

// Failed records that the message from Next was not delivered, and schedules a retry. after is the
// delay that the target requested, or zero. permanent means that it will never accept the message.
func (q *Queue) Failed(now time.Time, after time.Duration, permanent bool) {
	q.all.failed(now, q.limits)
	if len(q.inFlight) > 0 && q.inFlight[0].Severity == Critical {
		q.critical.failed(now, q.limits)
	}
	q.notBefore = now.Add(max(q.limits.Gap, min(after, MaxRetryAfter)))
	for _, w := range q.inFlight {
		w.sending = false
		if permanent {
			w.refusals++
		}
		if q.isWaiting(w) && w.refusals < q.limits.MaxPermanentErrors {
			continue
		}
		q.drop(w) // It was evicted while in flight, or has been refused too often.
	}
	q.clearInFlight()
}

func (q *Queue) isWaiting(w *entry) bool { return slices.Contains(q.waiting, w) }

func (q *Queue) clearInFlight() { q.inFlight, q.reported = nil, 0 }

// Withdraw removes an event that is no longer true. It reports whether the target has received it, or may be receiving it now.
func (q *Queue) Withdraw(id string) (received bool) {
	if w := q.find(id); w != nil {
		q.remove(w)
	}
	return q.Received(id) || slices.ContainsFunc(q.inFlight, func(w *entry) bool { return w.ID == id })
}

// Received reports whether the target has received an event.
func (q *Queue) Received(id string) bool {
	m := q.history[id]
	return m != nil && !m.sent.IsZero()
}

// Len returns the number of queued events.
func (q *Queue) Len() int { return len(q.waiting) }

// Lost returns the total number of dropped events.
func (q *Queue) Lost() uint64 { return q.lost }

// Failures returns the number of consecutive failed deliveries.
func (q *Queue) Failures() int { return q.all.failures }
