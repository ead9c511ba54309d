// Package coalesce lets concurrent callers share one computation.
//
// Unlike with singleflight, a caller never joins a computation that has already begun. A result is therefore as
// current as one that the caller had computed itself, and reflects every change that was made before the call.
package coalesce

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// errPanicked is what the other callers get if a computation panics.
var errPanicked = errors.New("the shared computation has crashed")

// Group shares computations between callers with equal keys. It keeps a key only while it has callers, and starts no
// goroutine that outlives them.
type Group[K comparable, V any] struct {
	// Spacing is how long after the beginning of a computation the next one of its key begins, if that was asked for
	// while the first was running. A caller that meets no other does not wait.
	Spacing time.Duration

	mu      sync.Mutex
	waiting map[K]*computation[V] // has not begun, so callers may join it
	running map[K]*computation[V] // the latest that has begun
}

type computation[V any] struct {
	ctx       context.Context // ends when callers reaches zero
	cancel    context.CancelFunc
	notBefore time.Time

	callers int       // guarded by Group.mu
	begunAt time.Time // guarded by Group.mu

	done  chan struct{} // closed once value and err are valid
	value V
	err   error
}

// Compute produces a result. It must call begin before it reads anything on which the result depends. Until then it
// may wait, and further callers join it. Begin returns the number of callers.
//
// Its context has no deadline, and ends when the contexts of all its callers have ended.
type Compute[V any] func(ctx context.Context, begin func() (callers int)) (V, error)

// Do returns the result of a computation that begins after this call. The first caller runs compute for all, and stays
// until that returns. The others leave as soon as their contexts end. No caller may modify the result.
func (g *Group[K, V]) Do(ctx context.Context, key K, compute Compute[V]) (V, error) {
	c, first := g.join(ctx, key)
	defer context.AfterFunc(ctx, func() { g.leave(key, c) })()
	if first {
		g.run(key, c, compute)
		return c.value, c.err
	}
	select {
	case <-c.done:
		return c.value, c.err
	case <-ctx.Done():
		var none V
		return none, ctx.Err()
	}
}

func (g *Group[K, V]) join(ctx context.Context, key K) (c *computation[V], first bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c = g.waiting[key]; c != nil {
		c.callers++
		return c, false
	}
	if g.waiting == nil {
		g.waiting, g.running = map[K]*computation[V]{}, map[K]*computation[V]{}
	}
	c = &computation[V]{callers: 1, done: make(chan struct{}), err: errPanicked}
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if previous := g.running[key]; previous != nil {
		c.notBefore = previous.begunAt.Add(g.Spacing)
	}
	g.waiting[key] = c
	return c, true
}

func (g *Group[K, V]) leave(key K, c *computation[V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c.callers--
	if c.callers == 0 {
		forget(g.waiting, key, c)
		c.cancel()
	}
}

func (g *Group[K, V]) run(key K, c *computation[V], compute Compute[V]) {
	defer g.finish(key, c)
	if wait := time.Until(c.notBefore); wait > 0 && !sleep.For(c.ctx, wait) {
		c.err = c.ctx.Err()
		return
	}
	c.value, c.err = compute(c.ctx, func() int { return g.begin(key, c) })
}

func (g *Group[K, V]) begin(key K, c *computation[V]) (callers int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	forget(g.waiting, key, c)
	c.begunAt = time.Now()
	g.running[key] = c
	return c.callers
}

func (g *Group[K, V]) finish(key K, c *computation[V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	forget(g.waiting, key, c)
	forget(g.running, key, c)
	c.cancel()
	close(c.done)
}

// forget removes a computation from a map, unless a later one has replaced it.
func forget[K comparable, V any](from map[K]*computation[V], key K, c *computation[V]) {
	if from[key] == c {
		delete(from, key)
	}
}
