package sim_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func nonVoter(c *sim.Cluster) *sim.Host {
	voters := c.Voters()
	return c.Hosts()[slices.IndexFunc(c.Hosts(), func(h *sim.Host) bool { return !slices.Contains(voters, h.ID) })]
}

// followUntil follows a host's events from after, as the CLI does, and returns the ID of the first of that kind.
func followUntil(c *sim.Cluster, h *sim.Host, after, kind string) string {
	found := errors.New("found")
	for end := c.Now() + 20*time.Second; c.Now() < end; c.Sleep(time.Second) {
		var err error
		after, err = c.Listen(h, client.EventQuery{After: after, Follow: true}, func(e client.Event) error {
			if e.Kind == client.EventGap {
				c.Broken("%s missed events", h.ID)
			}
			if e.Kind == kind {
				return found
			}
			return nil
		})
		if errors.Is(err, found) && c.Now() < end {
			return after
		}
	}
	c.Broken("%s streamed no event %s within 20 s", h.ID, kind)
	return after
}

func hasMastersEvents(c *sim.Cluster, h *sim.Host) (last string) {
	want, _ := c.Events(c.Master())
	got, err := c.Events(h)
	if err != nil || len(got) == 0 || !slices.Equal(got, want) {
		c.Broken("%s has %d events, and the master %d: %v", h.ID, len(got), len(want), err)
		return ""
	}
	return got[len(got)-1].ID
}

func TestNonVotersStreamEvents(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]func(c *sim.Cluster){
		"across a change of master": func(c *sim.Cluster) {
			h, master := nonVoter(c), c.Master()
			last := hasMastersEvents(c, h)
			c.After(time.Second, func() { operate(c, "/v1/disarm") })
			last = followUntil(c, h, last, "disarmed")
			c.After(time.Second, func() { master.PowerOff(false) })
			c.After(10*time.Second, func() { operate(c, "/v1/arm") })
			followUntil(c, h, last, "armed")
		},
		"a former voter with an old copy": func(c *sim.Cluster) {
			voters, master := c.Voters(), c.Master()
			h := c.Hosts()[slices.IndexFunc(c.Hosts(), func(h *sim.Host) bool { return h != master && slices.Contains(voters, h.ID) })]
			h.PowerOff(false)
			c.Until("another voter", 30*time.Minute, func() bool { return !slices.Contains(c.Voters(), h.ID) })
			h.PowerOn()
			c.Sleep(time.Minute)
			operate(c, "/v1/disarm")
			hasMastersEvents(c, h)
		},
		"no master and no copy is an error": func(c *sim.Cluster) {
			h := nonVoter(c)
			c.Isolate(h, true)
			c.Sleep(30 * time.Second)
			if events, err := c.Events(h); err == nil || !strings.Contains(err.Error(), "no master can be reached") {
				c.Broken("%s returned %d events and the error %v", h.ID, len(events), err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 4, VMs: 4, Unsettled: true, Script: func(c *sim.Cluster) {
				c.Sleep(time.Minute)
				script(c)
			}})
		})
	}
}
