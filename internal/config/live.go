package config

import (
	"context"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
)

// Live holds the configuration that is in force. A change replaces the whole Config, so code that
// needs several values that belong together calls Current once. It is safe for concurrent use.
//
// What is in force differs from what was set in two ways: during a [Transition], and for the keys
// that need a restart. [Config.Configured] returns what was set.
type Live struct {
	current atomic.Pointer[revision]
	started *Config
	mu      sync.Mutex // serialises changes
}

type revision struct {
	config   *Config
	replaced chan struct{}
}

// NewLive returns a Live that starts with c.
func NewLive(c *Config) *Live {
	l := &Live{started: c}
	l.current.Store(&revision{config: c, replaced: make(chan struct{})})
	return l
}

// Current returns the configuration in force. The caller must not modify it.
func (l *Live) Current() *Config { return l.current.Load().config }

// IOTimeout returns the heartbeat.io_timeout in force.
func (l *Live) IOTimeout() time.Duration { return l.Current().Heartbeat.IOTimeout }

// Watch returns the configuration in force, and a channel that is closed when it is replaced.
func (l *Live) Watch() (*Config, <-chan struct{}) {
	r := l.current.Load()
	return r.config, r.replaced
}

// Set puts c in force and wakes all watchers. If its timing or stores differ, a transition begins.
func (l *Live) Set(c *Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was, c := l.Current(), c.Configured()
	t := was.transition
	if t == nil && was.TimingID() != c.TimingID() {
		t = transitionFrom(was)
	}
	l.publish(c, t)
}

// EndTransition ends the transition, if the configuration still has the given [Config.TimingID].
func (l *Live) EndTransition(paceID string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.Current(); c.transition != nil && c.TimingID() == paceID {
		l.publish(c.Configured(), nil)
	}
}

// Join merges another agent's transition into the local one, because an agent forgets its transition when it restarts.
func (l *Live) Join(other Transition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.Current()
	if t := mergeTransition(c, other); !reflect.DeepEqual(t, c.transition) {
		l.publish(c.Configured(), t)
	}
}

func (l *Live) publish(configured *Config, t *Transition) {
	c := *configured
	c.configured, c.keysAwaitingRestart = configured, NeedsRestart(l.started, configured)
	c.keepStartupValues(l.started)
	if t != nil {
		c.applyTransition(*t)
	}
	next := &revision{config: &c, replaced: make(chan struct{})}
	if t == nil && len(c.keysAwaitingRestart) == 0 {
		next.config = configured
	}
	close(l.current.Swap(next).replaced)
}

// Configured returns the configuration as it was set, including the changes that [Live] has not applied yet.
func (c *Config) Configured() *Config {
	if c.configured != nil {
		return c.configured
	}
	return c
}

// Select returns a function for [Follow] that picks a value from the configuration in force.
func Select[V any](l *Live, pick func(*Config) V) func() (V, <-chan struct{}) {
	return func() (V, <-chan struct{}) {
		c, replaced := l.Watch()
		return pick(c), replaced
	}
}

// Follow calls run with the watched value, until ctx ends. When the value changes, it cancels run,
// waits for it, and calls it again. A run that has nothing to do may return at once.
func Follow[V any](ctx context.Context, watch func() (V, <-chan struct{}), run func(context.Context, V)) {
	for ctx.Err() == nil {
		value, changed := watch()
		runCtx, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { run(runCtx, value) })
		for next := value; ctx.Err() == nil && reflect.DeepEqual(next, value); next, changed = watch() {
			select {
			case <-ctx.Done():
			case <-changed:
			}
		}
		cancel()
		running.Wait()
	}
}
