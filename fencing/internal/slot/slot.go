// Package slot owns a driver's BMC session between calls. BMCs have few sessions, and a slow one takes longer
// to open or close one than a call can wait. The slot finishes that work in the background, and makes the next
// call wait for it, so that a driver uses one session at a time and forgets none.
package slot

import (
	"context"
	"sync"
	"time"
)

const (
	// Linger is how long a session waits for the next call: longer than the pauses between the readings of a
	// suspect host.
	Linger = 3 * time.Second
	// Slow is how long a login or logout must take before a session is worth keeping. A fast BMC gets its
	// session back at once, because every voter needs one for its tests.
	Slow = time.Second

	jobMax    = time.Minute     // bounds a login or logout in the background
	takeWait  = 3 * time.Second // how long a call waits for one
	closeWait = 5 * time.Second // how long Close does
)

// Slot holds at most one idle session. It is safe for concurrent use.
type Slot[S any] struct {
	logout func(context.Context, *S) bool

	mu     sync.Mutex
	idle   *S
	timer  *time.Timer // closes idle; nil if its logout has failed
	jobs   map[*job]bool
	closed bool
}

// job is a login or logout in the background.
type job struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// New returns an empty slot. Logout closes a session, and returns false if the BMC may still have it. Such a
// session goes to the next call, which closes it again.
func New[S any](logout func(context.Context, *S) bool) *Slot[S] {
	return &Slot[S]{logout: logout, jobs: map[*job]bool{}}
}

// Take returns the idle session, or nil. The BMC may have dropped it. The caller must pass it to Keep or End.
func (p *Slot[S]) Take(ctx context.Context) *S {
	p.settle(ctx, takeWait)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.take()
}

// Open runs login, which returns nil if it opened no session. If ctx ends first, the login goes on, because the
// BMC may create the session anyway; the slot then owns the session.
func (p *Slot[S]) Open(ctx context.Context, login func(context.Context) (*S, error)) (*S, error) {
	type result struct {
		s   *S
		err error
	}
	results, abandoned := make(chan result), make(chan struct{})
	p.mu.Lock()
	j := p.start(func(own context.Context) {
		s, err := login(own)
		select {
		case results <- result{s, err}:
		case <-abandoned:
			if s != nil {
				p.Keep(s, Linger)
			}
		}
	})
	delete(p.jobs, j) // No other call may cancel it while its caller waits.
	p.mu.Unlock()
	select {
	case r := <-results:
		return r.s, r.err
	case <-ctx.Done():
		p.mu.Lock()
		p.jobs[j] = true
		p.mu.Unlock()
		close(abandoned)
		return nil, ctx.Err()
	}
}

// Keep stores a session, and closes it if no call takes it within length.
func (p *Slot[S]) Keep(s *S, length time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.idle != nil {
		p.end(s)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(length, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.timer == timer {
			p.end(p.take())
		}
	})
	p.idle, p.timer = s, timer
}

// End closes a session. It waits at most for wait, and the logout goes on after that.
func (p *Slot[S]) End(s *S, wait time.Duration) {
	p.mu.Lock()
	j := p.end(s)
	p.mu.Unlock()
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-j.done:
	case <-t.C:
	}
}

// Close closes the idle session and waits up to 5 s for the background work. No session is kept afterwards.
func (p *Slot[S]) Close() {
	p.mu.Lock()
	p.closed = true
	if s := p.take(); s != nil {
		p.end(s)
	}
	p.mu.Unlock()
	p.settle(context.Background(), closeWait)
}

// settle waits until no job runs or ctx ends. After wait it cancels the jobs.
func (p *Slot[S]) settle(ctx context.Context, wait time.Duration) {
	deadline := time.Now().Add(wait)
	for j := p.anyJob(); j != nil && ctx.Err() == nil; j = p.anyJob() {
		t := time.AfterFunc(time.Until(deadline), j.cancel)
		select {
		case <-j.done:
		case <-ctx.Done():
		}
		t.Stop()
	}
}

func (p *Slot[S]) anyJob() *job {
	p.mu.Lock()
	defer p.mu.Unlock()
	for j := range p.jobs {
		return j
	}
	return nil
}

// take empties the slot. The mutex is held.
func (p *Slot[S]) take() *S {
	if p.timer != nil {
		p.timer.Stop()
	}
	s := p.idle
	p.idle, p.timer = nil, nil
	return s
}

// end starts a logout. The mutex is held.
func (p *Slot[S]) end(s *S) *job {
	return p.start(func(ctx context.Context) {
		if p.logout(ctx, s) {
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.idle == nil && !p.closed {
			p.idle = s
		}
	})
}

// start runs a job. The mutex is held.
func (p *Slot[S]) start(run func(context.Context)) *job {
	ctx, cancel := context.WithTimeout(context.Background(), jobMax)
	j := &job{cancel, make(chan struct{})}
	p.jobs[j] = true
	go func() {
		defer close(j.done)
		defer cancel()
		run(ctx)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.jobs, j)
	}()
	return j
}
