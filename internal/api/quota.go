package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/sys/timeshare"
)

// The limits of a quota.
const (
	// Readers may compute for about readBurst without a pause, and then for one part in readShare of the time.
	readBurst = 250 * time.Millisecond
	readShare = 5
	// Within these smaller limits, a lane does not wait for that pause. So cheap or rare reads pass a flood of others.
	laneBurst = 20 * time.Millisecond
	laneShare = 100
	// maxTurn is how long one answer keeps the others waiting. It goes on beside them after that, so that a read
	// that hangs does not stop all reads.
	maxTurn = 500 * time.Millisecond
	// maxQueueWait is how long an answer waits for its first turn. The dashboard gives up after 8 s.
	maxQueueWait = 5 * time.Second
	// maxLaneReaders bounds the requests in one lane, and thereby the keys that are remembered.
	maxLaneReaders = 1024
	// maxLaneAnswers bounds the answers of one lane that have begun. All but one are waiting, usually for the master.
	// A fresh status can wait for 9 s, and another may begin after each readSpacing.
	maxLaneAnswers = 40
)

// quota is the part of an agent that a class of readers may use. Their answers are computed one at a time, in turns,
// with pauses that keep them within a share of the time. That also bounds how long readers hold any lock.
//
// Similar requests queue in a lane, and the lanes get their turns in rotation. Many requests of one kind therefore
// delay a request of another kind by one answer at most.
type quota struct {
	turn  chan struct{} // a semaphore of size one
	paced chan struct{} // a semaphore of size one, held by the answer that waits for the budget

	mu      sync.Mutex
	budget  timeshare.Budget
	readers int              // in all lanes
	lanes   map[laneID]*lane // bounded by the route table
}

// laneID identifies requests that are similar in cost and in what they wait for.
type laneID struct {
	pattern   string
	params    string // the names of the route's parameters that the request has
	forwarded bool
}

type lane struct {
	readers   int              // guarded by quota.mu
	allowance timeshare.Budget // guarded by quota.mu
	begun     chan struct{}    // a semaphore of size maxLaneAnswers
	front     chan struct{}    // a semaphore of size one, held by the answer that competes with other lanes
}

func newQuota() *quota {
	return &quota{
		turn:   make(chan struct{}, 1),
		paced:  make(chan struct{}, 1),
		budget: timeshare.Budget{Burst: readBurst, OneIn: readShare},
		lanes:  map[laneID]*lane{},
	}
}

// enter counts a reader, who must call leave later. It returns nil if the lane is full.
func (q *quota) enter(id laneID) *lane {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lanes[id]
	if l == nil {
		l = &lane{begun: make(chan struct{}, maxLaneAnswers), front: make(chan struct{}, 1)}
		l.allowance = timeshare.Budget{Burst: laneBurst, OneIn: laneShare}
		q.lanes[id] = l
	}
	if l.readers == maxLaneReaders {
		return nil
	}
	l.readers++
	q.readers++
	return l
}

func (q *quota) leave(l *lane) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l.readers--
	q.readers--
}

// waiting returns how many readers have entered and not left.
func (q *quota) waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.readers
}

// run calls work in its turn. It returns false if the turn does not come in time. Work may pass its context to Pause.
func (q *quota) run(ctx context.Context, l *lane, work func(context.Context)) bool {
	queued, cancel := context.WithTimeout(ctx, maxQueueWait)
	defer cancel()
	if !acquire(queued, l.begun) {
		return false
	}
	defer func() { <-l.begun }()
	if !q.awaitTurn(queued, l) {
		return false
	}
	t := &turns{quota: q, lane: l, wanted: ctx}
	t.begin()
	defer t.end()
	work(context.WithValue(ctx, turnsKey{}, t))
	return true
}

func acquire(ctx context.Context, semaphore chan struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// awaitTurn acquires q.turn. The rotation of lanes relies on a channel serving its senders in order.
func (q *quota) awaitTurn(ctx context.Context, l *lane) bool {
	if !acquire(ctx, l.front) {
		return false
	}
	defer func() { <-l.front }()
	if q.hasAllowance(l) {
		return acquire(ctx, q.turn)
	}
	if !acquire(ctx, q.paced) {
		return false
	}
	defer func() { <-q.paced }()
	return q.awaitBudget(ctx) && acquire(ctx, q.turn)
}

func (q *quota) hasAllowance(l *lane) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return l.allowance.Wait() == 0
}

func (q *quota) awaitBudget(ctx context.Context) bool {
	q.mu.Lock()
	wait := q.budget.Wait()
	q.mu.Unlock()
	return wait == 0 || sleep.For(ctx, wait)
}

// endTurn charges a turn and releases it. A reader that is alone is not charged, so that a script which reads in a
// loop runs at full speed on an agent that has no other readers.
func (q *quota) endTurn(l *lane, worked time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.readers > 1 {
		q.budget.Charge(min(worked, maxTurn))
		if l.allowance.Wait() == 0 {
			l.allowance.Charge(min(worked, maxTurn))
		}
	}
	<-q.turn
}

// turns tracks the turns of one answer. It has more than one if it pauses.
type turns struct {
	quota   *quota
	lane    *lane
	wanted  context.Context        // ends when nobody waits for the answer any more
	release atomic.Pointer[func()] // nil between turns
}

type turnsKey struct{}

// begin starts a turn. The caller has acquired quota.turn.
func (t *turns) begin() {
	begun := time.Now()
	endTurn := sync.OnceFunc(func() { t.quota.endTurn(t.lane, time.Since(begun)) })
	overdue := time.AfterFunc(maxTurn, endTurn)
	t.release.Store(new(func() {
		overdue.Stop()
		endTurn()
	}))
}

// end ends the current turn, and reports whether there was one.
func (t *turns) end() bool {
	release := t.release.Swap(nil)
	if release != nil {
		(*release)()
	}
	return release != nil
}

// resume waits for another turn. The route goes on even if its readers have left, so it needs one in any case. The wait
// is bounded, because each lane has few answers and each turn ends.
func (t *turns) resume() {
	if !t.quota.awaitTurn(t.wanted, t.lane) {
		t.quota.turn <- struct{}{}
	}
	t.begin()
}

// Pause lets other reads be answered while this one waits for another host, a disk or work that has limits of its
// own. The route must call resume after the wait, and hold no lock then. Outside a shared read, both do nothing.
func Pause(ctx context.Context) (resume func()) {
	t, shared := ctx.Value(turnsKey{}).(*turns)
	if !shared || !t.end() {
		return func() {}
	}
	return t.resume
}
