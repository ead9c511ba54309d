package config

import (
	"context"
	"slices"
	"strings"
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

func TestSafestTimingLastsUntilSettled(t *testing.T) {
	fast, calm := Default(ProfileFast), Default(ProfileCalm)
	want := calm.Timing()
	want.WriteInterval, want.ReportInterval = fast.Heartbeat.Interval, fast.Detection.ReportInterval
	for _, steps := range [][]*Config{{calm, fast}, {fast, calm}, {fast, calm, fast}, {calm, fast, Default(ProfileNormal)}} {
		l, last := NewLive(steps[0]), steps[len(steps)-1]
		for _, c := range steps[1:] {
			l.Set(c)
		}
		l.EndTransition(steps[len(steps)-2].TimingID()) // a late answer
		c := l.Current()
		if c.Timing() != want || c.Detection.Silence != want.Silence || c.Heartbeat.StaleAfter != want.StaleAfter {
			t.Errorf("in force: %+v, want %+v", c.Timing(), want)
		}
		if l.EndTransition(last.TimingID()); l.Current().Timing() != last.Timing() || l.Current().Transition() != nil {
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
	if !slices.Equal(c.Heartbeat.Stores, withStores(ProfileNormal, "a", "typo", "b").Heartbeat.Stores) || c.StoreIsNew("a") || !c.StoreIsNew("b") ||
		!c.StoreIsNew("typo") || c.ExpectedStores() != 1 || !slices.Equal(c.Transition().Removed, []string{"a", "typo"}) {
		t.Errorf("stores %v in %+v", c.Heartbeat.Stores, c.Transition())
	}
	restarted := NewLive(next)
	if restarted.Join(*c.Transition()); !restarted.Current().StoreIsNew("b") || restarted.Current().ExpectedStores() != 1 {
		t.Errorf("after a restart: %+v", restarted.Current().Transition())
	}
	if l.EndTransition(next.TimingID()); l.Current() != next {
		t.Errorf("settled: %v", l.Current().Heartbeat.Stores)
	}
	l = NewLive(Default(ProfileNormal))
	if l.Set(next); l.Current().ExpectedStores() != 0 {
		t.Error("heartbeats are expected on a first store before all hosts have it")
	}
}

func TestTwoStoresCannotShareAPlaceInATransition(t *testing.T) {
	pool := Store{Name: "a", Type: typeRados, Pool: "haven"}
	for _, tt := range []struct {
		was, next Store
		want      string
	}{
		{Store{Name: "a", Path: "/a"}, Store{Name: "b", Path: "/a"}, "in use as store a"},
		{Store{Name: "a", Path: "/a"}, Store{Name: "a", Path: "/b"}, "another name"},
		{Store{Name: "a", Path: "/a"}, Store{Name: "b", Path: "/b"}, ""},
		{pool, Store{Name: "b", Type: typeRados, Pool: "haven", CephUser: "other"}, "in use as store a"},
		{pool, Store{Name: "b", Type: typeRados, Pool: "haven", CephConf: "/other.conf"}, ""},
		{pool, pool, ""},
	} {
		was, next := Default(ProfileNormal), Default(ProfileNormal)
		was.Heartbeat.Stores, next.Heartbeat.Stores = []Store{tt.was}, []Store{tt.next}
		if err := CheckChange(was, next); (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v to %v: got %v, want %q", tt.was, tt.next, err, tt.want)
		}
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
