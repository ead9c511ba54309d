//go:build lab

package scenarios

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// TestPowerCutAfterUpgrade: with default settings, restarting every agent begins no start-up grace.
func TestPowerCutAfterUpgrade(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	victim := s.slave()
	guests := s.guests(victim, "a")
	before := s.nonce(guests[0])
	ask(s, time.Minute, "/v1/status", "the end of the first grace", func(st client.Status) bool { return !st.Stale && len(st.Holds) == 0 })
	s.rollAgents()
	st := ask(s, 30*time.Second, "/v1/status", "a master", func(st client.Status) bool { return !st.Stale })
	for _, hold := range st.Holds {
		if hold.Reason == haven.HoldGrace {
			t.Errorf("the upgrade began a start-up grace: %+v", hold)
		}
	}
	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(time.Minute, guests[0], before)
	s.settled(30*time.Second, victim)
	s.once(2, guests...)
}
