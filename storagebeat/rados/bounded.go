//go:build ceph

package rados

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// boundedStore wraps a store so that operations return before their context expires.
// A late operation continues in the background until librados finishes or gives up,
// and the next one waits for it, so only one runs at a time. A hanging Ceph cluster
// therefore neither gets the process killed nor aborts a nearly established connection.
type boundedStore struct {
	store *store
	turn  chan struct{} // holds one token while an operation runs
	start time.Time
	began atomic.Int64 // start of the running operation, in nanoseconds after start
}

func newBoundedStore(s *store) *boundedStore {
	return &boundedStore{store: s, turn: make(chan struct{}, 1), start: time.Now()}
}

// stuckAfter is the time after which an operation is considered stuck. Later calls then
// block, so that the parent kills this process.
const stuckAfter = 2 * time.Minute

// replyTimeout returns how long to wait for an operation: 90% of the time left in ctx,
// so that the reply reaches the parent in time.
func replyTimeout(ctx context.Context) time.Duration {
	end, ok := ctx.Deadline()
	if !ok {
		return stuckAfter
	}
	left := time.Until(end)
	return left - left/10
}

type result[T any] struct {
	value T
	err   error
}

// runWithTimeout runs do once the previous operation has ended. It returns ErrTimeout after replyTimeout.
func runWithTimeout[T any](ctx context.Context, p *boundedStore, do func(context.Context) (T, error)) (T, error) {
	var none T
	if err := ctx.Err(); err != nil {
		return none, err
	}
	soon, cancel := context.WithTimeout(ctx, replyTimeout(ctx))
	defer cancel()
	select {
	case p.turn <- struct{}{}:
		p.began.Store(int64(time.Since(p.start)))
	case <-soon.Done():
		if time.Since(p.start)-time.Duration(p.began.Load()) > stuckAfter {
			select {} // No answer at all: the parent ends the process.
		}
		return none, fmt.Errorf("an earlier operation is still under way: %w", storagebeat.ErrTimeout)
	}
	done := make(chan result[T], 1)
	go func() {
		value, err := do(ctx)
		<-p.turn
		done <- result[T]{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-soon.Done():
		return none, fmt.Errorf("no answer from Ceph: %w", storagebeat.ErrTimeout)
	}
}

// ReadAll implements storagebeat.Backend.
func (p *boundedStore) ReadAll(ctx context.Context) (storagebeat.Contents, error) {
	return runWithTimeout(ctx, p, p.store.readAll)
}

// ReadHosts implements storagebeat.HostReader.
func (p *boundedStore) ReadHosts(ctx context.Context, hosts []haven.HostID) (storagebeat.Contents, error) {
	return runWithTimeout(ctx, p, func(ctx context.Context) (storagebeat.Contents, error) {
		return p.store.readSome(ctx, func(h haven.HostID) bool { return slices.Contains(hosts, h) })
	})
}

// Write implements storagebeat.Backend.
func (p *boundedStore) Write(ctx context.Context, raw storagebeat.RawHeartbeat) error {
	_, err := runWithTimeout(ctx, p, func(ctx context.Context) (struct{}, error) { return struct{}{}, p.store.write(ctx, raw) })
	return err
}

// WritePill implements storagebeat.Backend.
func (p *boundedStore) WritePill(ctx context.Context, raw storagebeat.RawPill) error {
	_, err := runWithTimeout(ctx, p, func(ctx context.Context) (struct{}, error) { return struct{}{}, p.store.writePill(ctx, raw) })
	return err
}

// Init implements storagebeat.Backend.
func (p *boundedStore) Init(ctx context.Context, o storagebeat.InitOptions) (storagebeat.Identity, error) {
	return runWithTimeout(ctx, p, func(ctx context.Context) (storagebeat.Identity, error) { return p.store.makeStore(ctx, o) })
}

// Check implements storagebeat.Backend.
func (p *boundedStore) Check(ctx context.Context) (storagebeat.CheckReport, error) {
	return runWithTimeout(ctx, p, p.store.check)
}

// Close implements storagebeat.Backend. It waits for an operation that is still
// under way.
func (p *boundedStore) Close() error {
	p.turn <- struct{}{}
	p.store.session.close()
	return nil
}
