package config

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func withStores(p Profile, names ...string) *Config {
	c := Default(p)
	for _, name := range names {
		c.Heartbeat.Stores = append(c.Heartbeat.Stores, Store{Name: name, Path: "/" + name})
	}
	return c
}

func TestTheMorePatientTimingLastsUntilItIsSettled(t *testing.T) {
	fast, calm := Default(ProfileFast), Default(ProfileCalm)
	want := calm.Timing()
	want.WriteInterval, want.ReportInterval = fast.Heartbeat.Interval, fast.Detection.ReportInterval
	for _, steps := range [][]*Config{{calm, fast}, {fast, calm}, {fast, calm, fast}, {calm, fast, Default(ProfileNormal)}} {
		l, last := NewLive(steps[0]), steps[len(steps)-1]
		for _, c := range steps[1:] {
			l.Set(c)
		}
		l.Settle(steps[len(steps)-2].PaceID()) // a late answer
		c := l.Current()
		if c.Timing() != want || c.Detection.Silence != want.Silence || c.Heartbeat.StaleAfter != want.StaleAfter {
			t.Errorf("in force: %+v, want %+v", c.Timing(), want)
		}
		if l.Settle(last.PaceID()); l.Current().Timing() != last.Timing() || l.Current().Transition() != nil {
			t.Errorf("settled: %+v", l.Current().Timing())
		}
	}
}

func TestMixedMaximaFitIntoTheSilence(t *testing.T) {
	a, b := Default(ProfileNormal), Default(ProfileNormal)
	a.Detection.Rounds, b.Detection.RoundInterval = 8, 2*time.Second
	l := NewLive(a)
	if l.Set(b); l.Current().Detection.Silence != 16*time.Second {
		t.Errorf("silence is %s, want 8 rounds of 2s", l.Current().Detection.Silence)
	}
}

func TestStoresInATransition(t *testing.T) {
	l := NewLive(withStores(ProfileNormal, "a"))
	l.Set(withStores(ProfileNormal, "a", "typo"))
	next := withStores(ProfileNormal, "b")
	l.Set(next)
	c := l.Current()
	if !slices.Equal(c.Heartbeat.Stores, withStores(ProfileNormal, "a", "b").Heartbeat.Stores) || c.StoreIsNew("a") || !c.StoreIsNew("b") ||
		c.ExpectedStores() != 1 || !slices.Equal(c.Transition().Removed, []string{"a"}) {
		t.Errorf("stores %v in %+v", c.Heartbeat.Stores, c.Transition())
	}
	restarted := NewLive(next)
	if restarted.Join(*c.Transition()); !restarted.Current().StoreIsNew("b") || restarted.Current().ExpectedStores() != 1 {
		t.Errorf("after a restart: %+v", restarted.Current().Transition())
	}
	if l.Settle(next.PaceID()); l.Current() != next {
		t.Errorf("settled: %v", l.Current().Heartbeat.Stores)
	}
	l = NewLive(Default(ProfileNormal))
	if l.Set(next); l.Current().ExpectedStores() != 0 {
		t.Error("heartbeats are expected on a first store before all hosts have it")
	}
}

func TestFollowRunsAgainOnlyForItsValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLive(Default(ProfileNormal))
		var ran []int
		go Follow(t.Context(), Select(l, func(c *Config) int { return c.Restart.HostFailures }), func(ctx context.Context, n int) {
			<-ctx.Done()
			ran = append(ran, n)
		})
		for _, n := range []int{1, 2, 2, 3} {
			synctest.Wait()
			c := Default(ProfileNormal)
			c.Restart.HostFailures = n
			l.Set(c)
		}
		if synctest.Wait(); !slices.Equal(ran, []int{1, 2}) {
			t.Errorf("runs that ended: %v", ran)
		}
	})
}
