package election

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// diskWatch tracks the running operations on the log, and when each started.
type diskWatch struct {
	mu      sync.Mutex
	next    uint64
	running map[uint64]diskOp
	lastErr error
	onError func(error) // a write failed; called without the lock
}

type diskOp struct {
	op    Op
	since time.Time
}

func newDiskWatch() *diskWatch { return &diskWatch{running: map[uint64]diskOp{}} }

// do runs an operation and counts it as under way until it returns.
func (w *diskWatch) do(op Op, f func() error) error {
	w.mu.Lock()
	w.next++
	id := w.next
	w.running[id] = diskOp{op, time.Now()}
	w.mu.Unlock()
	err := f()
	w.mu.Lock()
	delete(w.running, id)
	report := w.onError
	if op != OpWriteLog && op != OpWriteState {
		report = nil // Only writes are reported: a read also fails for a missing entry.
	} else {
		w.lastErr = err
	}
	w.mu.Unlock()
	if err != nil && report != nil {
		report(fmt.Errorf("%s: %w", op, err))
	}
	return err
}

func (w *diskWatch) setOnError(f func(error)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.onError = f
}

// oldest returns the longest-running operation and its age, and the error of the last write.
func (w *diskWatch) oldest(now time.Time) (op Op, age time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.running {
		if a := now.Sub(r.since); a > age {
			op, age = r.op, a
		}
	}
	return op, age, w.lastErr
}

// watch wraps the log store and the stable store. Snapshots are not watched, because
// they are written outside Raft's main loop and cannot block it.
func (w *diskWatch) watch(s *stores) *stores {
	return &stores{log: watchedLog{s.log, w}, stable: watchedStable{s.stable, w}, snaps: s.snaps, close: s.close}
}

type watchedLog struct {
	raft.LogStore
	w *diskWatch
}

func (l watchedLog) GetLog(index uint64, log *raft.Log) error {
	return l.w.do(OpReadLog, func() error { return l.LogStore.GetLog(index, log) })
}

func (l watchedLog) StoreLog(log *raft.Log) error {
	return l.w.do(OpWriteLog, func() error { return l.LogStore.StoreLog(log) })
}

func (l watchedLog) StoreLogs(logs []*raft.Log) error {
	return l.w.do(OpWriteLog, func() error { return l.LogStore.StoreLogs(logs) })
}

func (l watchedLog) DeleteRange(from, to uint64) error {
	return l.w.do(OpTrimLog, func() error { return l.LogStore.DeleteRange(from, to) })
}

type watchedStable struct {
	raft.StableStore
	w *diskWatch
}

func (s watchedStable) Set(key, value []byte) error {
	return s.w.do(OpWriteState, func() error { return s.StableStore.Set(key, value) })
}

func (s watchedStable) SetUint64(key []byte, value uint64) error {
	return s.w.do(OpWriteState, func() error {
		err := s.StableStore.SetUint64(key, value)
		if err != nil && bytes.Equal(key, keyCurrentTerm) && value > 1 { // Term 1 is a bootstrap's, which handles errors.
			return fmt.Errorf("%w: %w", errTermUnsaved, err)
		}
		return err
	})
}

// errTermUnsaved marks a failed write of the term, on which Raft would panic.
var errTermUnsaved = errors.New("cannot save the term")

// selfCheck makes the leader commit a barrier at every second CheckEvery, which writes to
// the disks of all voters. Heartbeats bypass the log, so without this check a leader
// whose disk hangs would prevent an election indefinitely.
//
// The leader fails if an operation on its own disk hangs for CheckDeadline. It also fails
// if it cannot commit for three times as long: then the followers' disks or Raft itself
// are stuck, and another leader may do better. CheckDeadline is several leases long,
// because a disk that is merely slow does less harm than a change of master.
func (n *Node) selfCheck(ctx context.Context) {
	tick := time.NewTicker(n.cfg.CheckEvery)
	defer tick.Stop()
	var term uint64
	var due time.Time // when the next barrier is due
	answers := make(chan selfCheckAnswer, 1)
	waiting := false
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-answers:
			waiting = false
			if a.ok && a.term == term {
				due = a.began.Add(n.cfg.CheckEvery * 3 / 2) // the tick after the next
			}
			continue
		case <-tick.C:
		}
		now := time.Now()
		lead := n.Leader()
		if !lead.Self {
			term = 0
			continue
		}
		if lead.Term != term {
			term, due = lead.Term, now
		}
		op, age, _ := n.disk.oldest(now)
		if age >= n.cfg.CheckDeadline {
			n.fail(fmt.Errorf("this leader's disk is not responding: %s has been in progress for %s", op, age.Round(time.Millisecond)))
			return
		}
		if silent := now.Sub(due); silent >= 3*n.cfg.CheckDeadline {
			n.fail(fmt.Errorf("this leader committed nothing for %s", silent.Round(time.Millisecond)))
			return
		}
		if !waiting && !now.Before(due) {
			waiting = n.checkBarrier(ctx, answers, selfCheckAnswer{term: term, began: now})
		}
	}
}

type selfCheckAnswer struct {
	term  uint64
	began time.Time
	ok    bool
}

// checkBarrier starts one barrier, whose answer comes through answers. There
// is never more than one, so a stuck Raft costs one goroutine.
func (n *Node) checkBarrier(ctx context.Context, answers chan<- selfCheckAnswer, a selfCheckAnswer) bool {
	return n.calls.start(func() {
		a.ok = n.raft.Barrier(n.cfg.CheckDeadline).Error() == nil
		select {
		case answers <- a:
		case <-ctx.Done():
		}
	})
}
