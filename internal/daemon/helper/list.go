package helper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Lister lists the names of the running and paused VMs. It must return soon after its context ends.
type Lister interface {
	Running(ctx context.Context) ([]string, error)
}

const (
	// listTimeout bounds a query to libvirtd, so that a request is answered within 2 s.
	listTimeout = 1500 * time.Millisecond
	// listMaxAge is how long a result is reused, counted from the start of its query.
	listMaxAge = 500 * time.Millisecond
)

// listCache lets concurrent requests share one query to libvirtd.
type listCache struct {
	from Lister
	log  *slog.Logger

	mu      sync.Mutex
	query   *listQuery // the latest query, which may still be running
	failing bool       // whether the last finished query failed
}

// listQuery is one query to libvirtd. Its result is set before done is closed.
type listQuery struct {
	begun time.Time
	done  chan struct{}
	names []string
	err   error
}

// get returns the VM names from a running or recent query. It waits little longer than listTimeout.
func (l *listCache) get(ctx context.Context) ([]string, error) {
	f := l.sharedQuery()
	limit := time.NewTimer(listTimeout + 200*time.Millisecond)
	defer limit.Stop()
	select {
	case <-f.done:
		return f.names, f.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-limit.C:
		return nil, fmt.Errorf("libvirtd was asked %v ago and has not answered", time.Since(f.begun).Round(time.Millisecond))
	}
}

// sharedQuery returns the running query or a recent successful one, or else starts a new query.
func (l *listCache) sharedQuery() *listQuery {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.query; f != nil {
		select {
		case <-f.done:
			if f.err == nil && time.Since(f.begun) <= listMaxAge {
				return f
			}
		default:
			return f
		}
	}
	f := &listQuery{begun: time.Now(), done: make(chan struct{})}
	l.query = f
	go func() {
		defer close(f.done)
		// The query is shared, so it must not end with one request's context.
		ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
		defer cancel()
		f.names, f.err = l.from.Running(ctx)
		if f.err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			f.err = fmt.Errorf("libvirtd did not answer within %v: %w", listTimeout, f.err)
		}
		l.logChange(f.err)
	}()
	return f
}

// logChange logs when queries start to fail and when they succeed again.
func (l *listCache) logChange(err error) {
	l.mu.Lock()
	was := l.failing
	l.failing = err != nil
	l.mu.Unlock()
	switch {
	case err != nil && !was:
		l.log.Warn("cannot list VMs", "error", err)
	case err == nil && was:
		l.log.Info("listing VMs works again")
	}
}

// wait blocks until the running query has finished or ctx ends.
func (l *listCache) wait(ctx context.Context) {
	l.mu.Lock()
	f := l.query
	l.mu.Unlock()
	if f == nil {
		return
	}
	select {
	case <-f.done:
	case <-ctx.Done():
	}
}
