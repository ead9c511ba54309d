package master

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/config"
)

// Task is background work that the master does beside the reconcile loop. It starts after the term's first
// reconcile pass, so m.LastInput is never nil, and ctx ends with the term. A master can lose its
// leadership before it notices, so a task must still verify leadership before it acts (P3).
type Task func(ctx context.Context, m *Term)

// RunTasks runs each task once in every term, in a goroutine of its own, until ctx ends. A task that
// hangs delays only its own next run, and misses the terms that have ended meanwhile.
func (rn *Reconciler) RunTasks(ctx context.Context, tasks ...Task) {
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(func() {
			config.Follow(ctx, rn.taskTerm.watch, func(ctx context.Context, l *consensus.Leadership) {
				if m := rn.CurrentTerm(); m != nil && m.Leadership == l {
					task(ctx, m)
				}
			})
		})
	}
	running.Wait()
}

// taskTerm holds the term in which tasks are to run, or nil.
type taskTerm struct {
	mu      sync.Mutex
	term    *consensus.Leadership
	changed chan struct{}
}

func (t *taskTerm) set(term *consensus.Leadership) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if term != t.term {
		close(t.changed)
		t.term, t.changed = term, make(chan struct{})
	}
}

func (t *taskTerm) watch() (*consensus.Leadership, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.term, t.changed
}

// Repeat pauses and then calls round, until ctx ends. Each pause lasts for interval, or for as long
// as the previous round asked if that is longer.
func Repeat(ctx context.Context, interval time.Duration, round func() (pause time.Duration)) {
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-timer.C:
			timer.Reset(max(interval, round()))
		}
	}
}
