package minicluster

import (
	"context"
	"errors"
	"sync"
	"time"
)

// services reboots or powers off a simulated machine, for a roll or a cluster shutdown.
type services struct {
	h    *Host
	halt sync.Once
}

var errNoPrograms = errors.New("a simulated host can reboot, but runs no programs")

func (*services) Check(_ context.Context, programs ...string) error {
	if len(programs) > 0 {
		return errNoPrograms
	}
	return nil
}

func (*services) Run(context.Context, string, []string) (bool, string, error) {
	return false, "", errNoPrograms
}

func (s *services) Reboot(context.Context) error { return s.shutDown(0, s.h.PowerOn) }

func (s *services) PowerOff(_ context.Context, delay time.Duration) error {
	return s.shutDown(delay, func() error { return nil })
}

// shutDown shuts the machine down after a delay, unless its agent has ended by then.
func (s *services) shutDown(delay time.Duration, then func() error) error {
	s.h.mu.Lock()
	l := s.h.agent
	s.h.mu.Unlock()
	if l == nil {
		return errors.New("no agent runs")
	}
	s.halt.Do(func() {
		s.h.c.wg.Go(func() {
			select {
			case <-l.ended:
				return
			case <-time.After(delay):
			}
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			if err := errors.Join(s.h.ShutDown(ctx), then()); err != nil {
				s.h.c.opts.Log(s.h.ID).Warn("the machine did not shut down or boot cleanly", "error", err)
			}
			if s.h.c.closed.Load() { // It may have booted after Close.
				s.h.powerLost()
			}
		})
	})
	return nil
}
