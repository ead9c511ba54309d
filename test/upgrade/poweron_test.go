package upgrade

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// hangsTwice has Haven fence a machine twice under the action reboot. Haven powers it on after the first
// time, and records why it stays off after the second. The machine must run a VM, and is up again at the end.
func (c *cluster) hangsTwice(m *machine, program string, level int) {
	c.t.Helper()
	c.hang(m)
	c.awaitIncident(m, "is powered on again", func(in client.Incident) bool { return !in.PoweredOnAt.IsZero() })
	m.powerOn(program)
	c.runVM(c.vms+1, m)
	c.settle(level)

	c.hang(m)
	c.awaitIncident(m, "stays off", func(in client.Incident) bool { return strings.Contains(in.StaysOff, "fenced twice") })
	if got, want := m.board.Commands(), []string{"off", "on", "off"}; !slices.Equal(got, want) {
		c.t.Errorf("the BMC of %s got the commands %q, want %q", m.name, got, want)
	}
	m.powerOn(program)
	c.runVM(c.vms+1, m)
	c.settle(level)
}

// awaitIncident waits until an incident of a machine is as described.
func (c *cluster) awaitIncident(m *machine, what string, matches func(client.Incident) bool) {
	c.t.Helper()
	must.Retry(c.t, patience, retryEvery, fmt.Sprintf("%s %s", m.name, what), func() error {
		var incidents []client.Incident
		if err := c.api.Get(c.t.Context(), c.master().name, "/v1/incidents?host="+string(m.name), &incidents); err != nil {
			return err
		}
		if !slices.ContainsFunc(incidents, matches) {
			return fmt.Errorf("its incidents are %+v", incidents)
		}
		return nil
	})
}

// powerEvents describes each incident whose host was powered on again, or stayed off for a reason.
func (c *cluster) powerEvents() map[haven.IncidentID]string {
	c.t.Helper()
	var incidents []client.Incident
	must.NoError(c.t, c.api.Get(c.t.Context(), c.master().name, "/v1/incidents", &incidents))
	events := map[haven.IncidentID]string{}
	for _, in := range incidents {
		if !in.PoweredOnAt.IsZero() || in.StaysOff != "" {
			events[in.ID] = fmt.Sprintf("powered on at %s, stays off because %q", in.PoweredOnAt.UTC(), in.StaysOff)
		}
	}
	return events
}

// hasPowerEvents compares the power events with those that an earlier version reported.
func (c *cluster) hasPowerEvents(want map[haven.IncidentID]string) {
	c.t.Helper()
	if got := c.powerEvents(); !maps.Equal(got, want) {
		c.t.Errorf("the power events are %q, and were %q", got, want)
	}
}
