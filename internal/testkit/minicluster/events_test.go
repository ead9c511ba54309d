package minicluster_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// TestEventsGoOnElsewhere guards what a page relies on: every agent streams the same
// events with the same ids, and whoever loses one agent goes on at another and misses
// nothing, also when the other has just come back.
func TestEventsGoOnElsewhere(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds in real time")
	}
	c := start(t, 3)
	until(t, c, "/v1/status", "a master", func(s client.Status) bool { return s.Master != "" && !s.Stale && s.HostsUp == 3 })
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	master := masterOf(t, c)
	var others []*minicluster.Host
	for _, h := range c.Hosts() {
		if h != master {
			others = append(others, h)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	enough := errors.New("that is what was awaited")
	listen := func(at haven.HostID, q client.EventQuery, want, text string) string {
		t.Helper()
		var all []client.Event
		last, err := api.Events(ctx, at, q, func(e client.Event) error {
			if all = append(all, e); e.Kind == want && e.Text == text {
				return enough
			}
			return nil
		})
		if !errors.Is(err, enough) {
			t.Fatalf("at %s, %+v: no %s %q: %v, %+v", at, q, want, text, err, all)
		}
		for _, e := range all {
			if e.Kind == client.EventGap || e.At.IsZero() || e.ID == "" {
				t.Errorf("at %s, %+v: %+v", at, q, e)
			}
		}
		return last
	}
	act := func(path, reason string) {
		t.Helper()
		if err := api.Post(ctx, others[0].ID, path, client.Act{By: "alice", Reason: reason}, nil); err != nil {
			t.Fatal(err)
		}
	}

	act("/v1/disarm", "one")
	last := listen(master.ID, client.EventQuery{Latest: 1000, Follow: true}, "disarmed", "alice as admin demo disarmed recovery (reason: one)")
	act("/v1/arm", "two")
	for _, h := range c.Hosts() { // the same from there on, wherever
		if id := listen(h.ID, client.EventQuery{After: last, Follow: true}, "armed", "alice as admin demo armed recovery (reason: two)"); h == c.Hosts()[2] {
			last = id
		}
	}
	others[1].KillAgent()
	act("/v1/disarm", "three")
	if err := others[1].StartAgent(); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/status", "three hosts again", func(s client.Status) bool { return s.HostsUp == 3 })
	listen(others[1].ID, client.EventQuery{After: last, Follow: true}, "disarmed", "alice as admin demo disarmed recovery (reason: three)")
	if _, err := api.Events(ctx, master.ID, client.EventQuery{After: "yesterday"}, nil); err == nil {
		t.Error("an id that is none was taken")
	}
}
