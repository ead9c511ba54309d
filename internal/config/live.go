package config

import "sync/atomic"

// Live holds the configuration that is in force. A change replaces the whole Config, so code that
// needs several values that belong together calls Current once. It is safe for concurrent use.
type Live struct {
	now atomic.Pointer[revision]
}

type revision struct {
	config   *Config
	replaced chan struct{}
}

// NewLive returns a Live that starts with c.
func NewLive(c *Config) *Live {
	l := &Live{}
	l.now.Store(&revision{config: c, replaced: make(chan struct{})})
	return l
}

// Current returns the configuration in force. The caller must not modify it.
func (l *Live) Current() *Config { return l.now.Load().config }

// Watch returns the configuration in force, and a channel that is closed when it is replaced.
func (l *Live) Watch() (*Config, <-chan struct{}) {
	r := l.now.Load()
	return r.config, r.replaced
}

// Set puts c in force and wakes all watchers.
func (l *Live) Set(c *Config) {
	close(l.now.Swap(&revision{config: c, replaced: make(chan struct{})}).replaced)
}
