package libvirt

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// pool is a fixed number of connections. Each carries one call at a time, so the pool's size limits
// how many workers of a hung libvirtd it can block.
type pool struct {
	name        string
	opts        *Options
	maxCallTime time.Duration // how long a call may keep its connection

	base           context.Context // ends when the client is closed
	free           chan *connSlot
	callGoroutines sync.WaitGroup

	mu    sync.Mutex
	live  map[*session]struct{}
	calls map[string]time.Time // start times of the pending calls, by operation
}

// connSlot is a slot for one connection. It belongs to the goroutine that took it from pool.free.
type connSlot struct {
	s       *session
	retryAt time.Time
	delay   time.Duration
}

// The range of the backoff between failed connection attempts of one link. It can be short without
// flooding a hung libvirtd, because each attempt then lasts Options.ConnectLimit.
const (
	firstRetry = 100 * time.Millisecond
	lastRetry  = 2 * time.Second
)

// abandonAfter is how long a call may take to return after its connection was closed at the hold
// limit. After that its slot is reused anyway.
const abandonAfter = 5 * time.Second

func newPool(base context.Context, name string, opts *Options, size int, hold time.Duration) *pool {
	p := &pool{
		name: name, opts: opts, maxCallTime: hold, base: base,
		free:  make(chan *connSlot, size),
		live:  map[*session]struct{}{},
		calls: map[string]time.Time{},
	}
	for range size {
		p.free <- &connSlot{}
	}
	return p
}

// errTimeout is returned if the caller's context ends before its call does.
var errTimeout = errors.New("no answer yet")

// call runs fn on a connection of the pool. If ctx ends first, it returns errTimeout. fn may then
// still be running, and must check its context between requests. Its result is only logged.
func call[T any](ctx context.Context, p *pool, op string, fn func(context.Context, *lv.Libvirt) (T, error)) (T, error) {
	return callThen(ctx, p, op, fn, func() {})
}

// callThen is like call, and calls ended once fn has returned or is certain not to run.
func callThen[T any](ctx context.Context, p *pool, op string, fn func(context.Context, *lv.Libvirt) (T, error), ended func()) (T, error) {
	type answer struct {
		value T
		err   error
	}
	var none T
	k, err := p.take(ctx, op)
	if err != nil {
		ended()
		return none, err
	}
	begun := time.Now()
	answers := make(chan answer, 1)
	var left atomic.Bool
	flies := p.startCall(&left, k, op, func(s *session, err error) error {
		a := answer{err: err}
		if err == nil {
			a.value, a.err = fn(ctx, s.l)
		}
		ended() // before the result is sent, because the caller may call again at once
		answers <- a
		return a.err
	})
	if !flies {
		ended()
		return none, fmt.Errorf("%w: the client is closed", haven.ErrUnavailable)
	}
	select {
	case a := <-answers:
		return a.value, a.err
	case <-ctx.Done():
	case <-p.base.Done():
	}
	left.Store(true)
	select {
	case a := <-answers: // If both are ready, prefer the result to the timeout.
		return a.value, a.err
	default:
	}
	return none, fmt.Errorf("%w: libvirtd (%s) was asked %v ago", errTimeout, p.name, time.Since(begun).Round(time.Millisecond))
}

// take waits for a free slot until ctx ends.
func (p *pool) take(ctx context.Context, op string) (*connSlot, error) {
	if p.base.Err() != nil {
		return nil, fmt.Errorf("%w: the client is closed", haven.ErrUnavailable)
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("%w: %s was not started: %w", haven.ErrUnavailable, op, err)
	}
	select {
	case k := <-p.free:
		if wait := time.Until(k.retryAt); wait > 0 {
			p.free <- k
			return nil, fmt.Errorf("%w: cannot connect to libvirtd; next attempt in %v", haven.ErrUnavailable, wait.Round(time.Millisecond))
		}
		return k, nil
	case <-p.base.Done():
		return nil, fmt.Errorf("%w: the client is closed", haven.ErrUnavailable)
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: libvirtd (%s) is still busy with %s", haven.ErrUnavailable, p.name, p.oldest())
	}
}

// startCall starts the goroutine that owns the link for the duration of a call. It returns false if
// the client is closed. run gets the session or the connection error. The caller sets left when it
// stops waiting.
func (p *pool) startCall(left *atomic.Bool, k *connSlot, op string, run func(*session, error) error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.base.Err() != nil {
		p.free <- k // There is room: the link came from there.
		return false
	}
	begun := time.Now()
	p.calls[op] = begun
	p.callGoroutines.Go(func() {
		err := p.ensureConnected(k)
		if err != nil {
			err = run(nil, err)
		} else {
			err = p.runWithTimeLimit(k, run)
		}
		p.finishCall(left.Load(), op, begun, err)
		p.free <- k
	})
	return true
}

// runWithTimeLimit runs a call, and closes its connection at the hold limit. It abandons a call that does not
// return even then.
func (p *pool) runWithTimeLimit(k *connSlot, run func(*session, error) error) error {
	s := k.s
	done := make(chan error, 1)
	p.callGoroutines.Go(func() { done <- run(s, nil) })
	hold := time.NewTimer(p.maxCallTime)
	defer hold.Stop()
	var err error
	select {
	case err = <-done:
	case <-hold.C:
		s.close()
		select {
		case err = <-done:
		case <-time.After(abandonAfter):
			err = fmt.Errorf("abandoned after %v", p.maxCallTime)
			p.opts.Log.Error("a libvirt call is still blocked after its connection was closed", "pool", p.name)
		}
	}
	if !s.alive() || (err != nil && !FromLibvirt(err)) {
		p.drop(k)
	}
	return err
}

// ensureConnected gives the link a live session, or sets the time of its next attempt.
func (p *pool) ensureConnected(k *connSlot) error {
	if k.s != nil && k.s.alive() {
		return nil
	}
	p.drop(k)
	s, err := p.opts.connect(p.base, p.opts.ConnectLimit, nil)
	if err != nil {
		k.delay = min(max(2*k.delay, firstRetry), lastRetry)
		k.retryAt = time.Now().Add(k.delay)
		return fmt.Errorf("%w: %w", haven.ErrUnavailable, err)
	}
	k.s, k.delay, k.retryAt = s, 0, time.Time{}
	p.mu.Lock()
	p.live[s] = struct{}{}
	p.mu.Unlock()
	if p.base.Err() != nil {
		s.close() // Close may have missed this new session.
	}
	return nil
}

func (p *pool) drop(k *connSlot) {
	if k.s == nil {
		return
	}
	k.s.close()
	p.mu.Lock()
	delete(p.live, k.s)
	p.mu.Unlock()
	k.s = nil
}

// finishCall removes a call from the pending ones, and logs it if its caller had stopped waiting.
func (p *pool) finishCall(late bool, op string, begun time.Time, err error) {
	p.mu.Lock()
	if p.calls[op].Equal(begun) {
		delete(p.calls, op)
	}
	p.mu.Unlock()
	if !late {
		return
	}
	attrs := []any{"pool", p.name, "call", op, "took", time.Since(begun)}
	if err != nil {
		attrs = append(attrs, slog.Any("error", err))
	}
	p.opts.Log.Info("late answer from libvirtd", attrs...)
}

// oldest names the call that libvirtd has been working on for the longest time.
func (p *pool) oldest() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	name, since := "an unknown call", time.Now()
	for op, t := range p.calls {
		if t.Before(since) {
			name, since = op, t
		}
	}
	return fmt.Sprintf("%s, for %v", name, time.Since(since).Round(time.Millisecond))
}

// closeAll closes every connection. The client has ended p.base before.
func (p *pool) closeAll() {
	var closing sync.WaitGroup
	defer closing.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range p.live {
		closing.Go(s.logout)
	}
}
