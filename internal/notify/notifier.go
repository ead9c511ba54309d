package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

// Sender delivers messages to one target. Send must return when its context ends, and its errors must
// not contain secrets.
type Sender interface {
	Send(ctx context.Context, m Message) error
}

// Error is a delivery error with information on whether and when to retry.
type Error struct {
	Err error
	// RetryAfter is the delay that the target requested before the next attempt.
	RetryAfter time.Duration
	// Permanent is set if the target will never accept this message.
	Permanent bool
	// Partial is set if some of the target's recipients have received the message. It is not sent again, because
	// they would get it twice.
	Partial bool
}

// Error returns the message of the cause.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Delivered reports whether somebody has received a message, given the result of its Send.
func Delivered(err error) bool {
	e, _ := errors.AsType[*Error](err)
	return err == nil || (e != nil && e.Partial)
}

// Target is a destination for notifications.
type Target struct {
	Name        string // unique among the targets
	Type        string // email, snmp or webhook; for display only
	MinSeverity Severity
	Brief       bool          // see Audience
	Gap         time.Duration // see Limits
	Sender      Sender
}

// Meter records delivery metrics. Its methods must not block.
type Meter interface {
	Sent(target string)
	Failed(target string)
	// Queued records the queue length and the total number of dropped events.
	Queued(target string, waiting int, dropped uint64)
}

// Config configures a Notifier.
type Config struct {
	Cluster string
	Self    haven.HostID
	Targets []Target
	Limits  Limits
	Meter   Meter // nil for none
	Log     *slog.Logger
}

// sendTimeout bounds one delivery. It can allow for slow mail servers, because only that target's queue waits.
const sendTimeout = 45 * time.Second

// yieldAfter is how long a lesser message's delivery may go on once a critical message waits for it.
const yieldAfter = 2 * time.Second

// errYielded is the result of a delivery that was interrupted for a critical message.
var errYielded = errors.New("interrupted for a critical message")

// testTimeout bounds a test delivery, for which an operator is waiting.
const testTimeout = 10 * time.Second

// Notifier sends events to its targets, each at its own pace.
type Notifier struct {
	cfg     Config
	kinds   Catalogue
	targets atomic.Pointer[[]*target]
}

type target struct {
	Target
	cfg   *Config
	mu    *sync.Mutex // guards queue
	queue *Queue
	wake  chan struct{}
	// failure is zero unless the latest attempt has failed. mu guards it too.
	failure Failure
}

// New returns a notifier. It sends nothing until Run is called.
func New(cfg Config) *Notifier {
	n := &Notifier{cfg: cfg, kinds: NewCatalogue()}
	if cfg.Meter == nil {
		n.cfg.Meter = noMeter{}
	}
	n.targets.Store(new([]*target))
	n.SetTargets(cfg.Targets, cfg.Limits)
	return n
}

// SetTargets replaces the targets and limits. A target with an unchanged name keeps its queue, and its
// retry delay is cleared. SetTargets must not be called while Run is running.
func (n *Notifier) SetTargets(targets []Target, limits Limits) {
	ongoing := func(kind string) bool { return n.kinds.Lookup(kind).Ongoing }
	old := *n.targets.Load()
	var all []*target
	for _, t := range targets {
		limits := limits
		limits.Gap = t.Gap
		next := &target{Target: t, cfg: &n.cfg, mu: new(sync.Mutex), queue: NewQueue(limits, ongoing), wake: make(chan struct{}, 1)}
		if i := slices.IndexFunc(old, func(o *target) bool { return o.Name == t.Name }); i >= 0 {
			next.mu, next.queue, next.wake = old[i].mu, old[i].queue, old[i].wake
			next.mu.Lock()
			next.queue.limits = limits
			next.queue.clearDelays()
			next.mu.Unlock()
		}
		all = append(all, next)
	}
	n.targets.Store(&all)
}

type noMeter struct{}

func (noMeter) Sent(string)                {}
func (noMeter) Failed(string)              {}
func (noMeter) Queued(string, int, uint64) {}

// Notify queues an event for each target whose filters it passes, without waiting for delivery. The
// severity, title and advice default to those of the event's kind, and the time to now.
func (n *Notifier) Notify(e Event) {
	e = n.withDefaults(e)
	for _, t := range *n.targets.Load() {
		if max(e.Severity, e.Resolves) >= t.MinSeverity && (e.Audience == Everyone || t.Brief == (e.Audience == OnlyBrief)) {
			t.add(e)
		}
	}
}

// Waiting reports whether an event is still queued for a target of brief messages.
func (n *Notifier) Waiting(id string) bool {
	return slices.ContainsFunc(*n.targets.Load(), func(t *target) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.Brief && slices.ContainsFunc(t.queue.waiting, func(w *entry) bool { return w.ID == id })
	})
}

// Received reports whether some target of brief messages has received an event.
func (n *Notifier) Received(id string) bool {
	return slices.ContainsFunc(*n.targets.Load(), func(t *target) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.Brief && t.queue.Received(id)
	})
}

// Withdraw removes an event that is no longer true from all queues. It reports whether some target may have received it.
func (n *Notifier) Withdraw(id string) (received bool) {
	for _, t := range *n.targets.Load() {
		t.mu.Lock()
		queued := t.queue.Len()
		received = t.queue.Withdraw(id) || received
		if queued > 0 && t.queue.Len() == 0 {
			t.failure = Failure{} // No further attempt will show whether it lasts.
		}
		t.meter()
		t.mu.Unlock()
	}
	return received
}

// HasBriefTarget reports whether some target wants brief messages.
func (n *Notifier) HasBriefTarget() bool {
	return slices.ContainsFunc(*n.targets.Load(), func(t *target) bool { return t.Brief })
}

func (n *Notifier) withDefaults(e Event) Event {
	k := n.kinds.Lookup(e.Kind)
	e.Cluster, e.By = n.cfg.Cluster, n.cfg.Self
	if e.Severity == 0 {
		e.Severity = k.Severity
	}
	if e.Time.IsZero() {
		e.Time = time.Now()
	}
	if e.ID == "" {
		e.ID = NewID(e.Kind, string(e.Incident), string(e.Host), string(e.VM))
	}
	return k.Complete(e).sanitized()
}

func (t *target) add(e Event) {
	t.mu.Lock()
	t.queue.Add(time.Now(), e)
	t.meter()
	t.mu.Unlock()
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *target) meter() { t.cfg.Meter.Queued(t.Name, t.queue.Len(), t.queue.Lost()) }

// Run delivers events until ctx ends. It does not flush the queues.
func (n *Notifier) Run(ctx context.Context) {
	var all sync.WaitGroup
	for _, t := range *n.targets.Load() {
		all.Go(func() { t.run(ctx) })
	}
	all.Wait()
}

func (t *target) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Stop()
		t.mu.Lock()
		m, ok, again := t.queue.Next(time.Now())
		t.meter()
		t.mu.Unlock()
		if ok {
			t.send(ctx, m)
			if ctx.Err() != nil {
				return
			}
			continue
		}
		if !again.IsZero() {
			timer.Reset(max(time.Until(again), time.Millisecond))
		}
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-t.wake:
		}
	}
}

// deliver makes one attempt to send a message. It returns errYielded if a critical message took precedence.
func (t *target) deliver(ctx context.Context, m Message) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if m.Severity == Critical {
		return t.Sender.Send(ctx, m)
	}
	yielded := make(chan bool, 1)
	go func() {
		yielded <- t.awaitOverdueCritical(ctx)
		cancel()
	}()
	err := t.Sender.Send(ctx, m)
	cancel()
	if <-yielded && !Delivered(err) {
		return errYielded
	}
	return err
}

// awaitOverdueCritical returns true once a critical event has waited for yieldAfter, and false if ctx ends first.
func (t *target) awaitOverdueCritical(ctx context.Context) bool {
	var overdue <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return false
		case <-overdue:
			return true
		case <-t.wake: // run looks at the queue after each delivery, so it does not need this signal.
			t.mu.Lock()
			if overdue == nil && t.queue.HasCritical() {
				overdue = time.After(yieldAfter)
			}
			t.mu.Unlock()
		}
	}
}

func (t *target) send(ctx context.Context, m Message) {
	err := t.deliver(ctx, m)
	log := t.cfg.Log.With("target", t.Name, "type", t.Type, "event", m.ID)
	t.mu.Lock()
	if Delivered(err) {
		t.queue.Sent(time.Now())
	} else {
		e, _ := errors.AsType[*Error](err)
		if e == nil {
			e = &Error{}
		}
		t.queue.Failed(time.Now(), e.RetryAfter, e.Permanent)
	}
	waiting, failures := t.queue.Len(), t.queue.Failures()
	t.meter()
	t.mu.Unlock()
	switch {
	case errors.Is(err, errYielded): // The target may only be slow.
	case err == nil:
		t.cfg.Meter.Sent(t.Name)
		if failedBefore := t.noteAttempt(nil); failedBefore {
			log.Info("notifications are delivered again", "waiting", waiting)
		}
	case Delivered(err):
		t.cfg.Meter.Sent(t.Name)
		t.noteAttempt(err)
		log.Warn("notification did not reach all recipients", "error", err)
	case ctx.Err() == nil:
		t.cfg.Meter.Failed(t.Name)
		level := slog.LevelDebug
		if failedBefore := t.noteAttempt(err); !failedBefore || failures%12 == 0 { // about once an hour while it lasts, or every 12 minutes for a chat
			level = slog.LevelWarn
		}
		log.Log(ctx, level, "notification was not sent; retrying", "error", err, "failures", failures, "waiting", waiting)
	}
}

// ErrNoTarget is returned by Test when there is no target of that name, or none
// at all.
var ErrNoTarget = errors.New("no notification target")

// Outcome is the result of a test delivery.
type Outcome struct {
	Target string        `json:"target"`
	Type   string        `json:"type"`
	Took   time.Duration `json:"-"`
	Error  string        `json:"error,omitempty"` // empty if all recipients have received it
}

// Test sends a test event to the named target, or to all targets if name is empty. It bypasses the
// queues, and waits up to ten seconds for the results.
func (n *Notifier) Test(ctx context.Context, name, by string) ([]Outcome, error) {
	chosen := slices.DeleteFunc(slices.Clone(*n.targets.Load()), func(t *target) bool { return name != "" && t.Name != name })
	if len(chosen) == 0 {
		var names []string
		for _, t := range *n.targets.Load() {
			names = append(names, t.Name)
		}
		if len(names) == 0 {
			return nil, fmt.Errorf("%w is configured; see docs/guide/monitoring.md", ErrNoTarget)
		}
		return nil, fmt.Errorf("%w %q; there are %s%s", ErrNoTarget, name, strings.Join(names, ", "), suggest.Hint(name, names))
	}
	now := time.Now()
	m := Message{Count: 1, Event: n.withDefaults(Event{
		Kind: KindTest, Host: n.cfg.Self, Time: now, ID: NewID(KindTest, string(n.cfg.Self), now.UTC().Format(time.RFC3339Nano)),
		Text: fmt.Sprintf("%s requested this test notification. Nothing is wrong.", by),
	})}
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	out := make([]Outcome, len(chosen))
	var all sync.WaitGroup
	for i, t := range chosen {
		all.Go(func() {
			err := t.Sender.Send(ctx, m)
			if !errors.Is(ctx.Err(), context.Canceled) {
				t.noteAttempt(err)
			}
			out[i] = Outcome{Target: t.Name, Type: t.Type, Took: time.Since(now)}
			if err != nil {
				out[i].Error = err.Error()
			}
		})
	}
	all.Wait()
	return out, nil
}
