package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// A non-voter has no ledger, and samples its guests only once it has their records from the master. Its list of guests
// does not change when the master does, and must reach the successor all the same.
func TestGuestsOfNonVoterReachEveryMaster(t *testing.T) {
	withMessages(t, 6, func(s *sim.Scenario) { s.GuestNetwork = true }, func(r reader) {
		g := &guestScript{reader: r}
		g.about(nonVoter(g.Cluster))
		g.World.SetGuest(g.vm(), world.Guest{Clients: []world.Client{{}}})
		g.poll("the guest to work", time.Minute, func() bool { return g.guestOf(g.vm()).State == client.GuestWorking })

		g.h.Machine.HangQEMU(g.vm(), true)
		hangs := func() bool { return g.guestOf(g.vm()).Reason == string(gueststatus.QEMUHangs) }
		g.poll("the hung QEMU", 30*time.Second, hangs)
		old := g.Master()
		g.at = g.h
		g.Fail(old, sim.PowerLoss)
		g.poll("the next master to know of it", 15*time.Second, func() bool { return g.Master() != old && hangs() })
	})
}
