package election

import (
	"testing"
	"time"
)

// A host that has known a master bootstraps no second cluster, even after a power failure.
// Deleting its log store lifts that.
func TestNoBootstrapAfterHavingAMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 2, nil)
		c.hasMaster.Store(true)
		for _, h := range c.hosts { // One at a time, so that there is no majority.
			h.start()
			c.eventually(time.Minute, "the master is recorded", h.node.promises.hadMaster)
			h.crash()
		}

		c.hasMaster.Store(false)
		c.startAll()
		time.Sleep(time.Minute)
		for _, h := range c.hosts {
			if h.node.HasLedger() {
				t.Fatalf("%s has bootstrapped a second cluster", h.id)
			}
		}

		for _, h := range c.hosts {
			h.stop()
			h.mem.Wipe()
		}
		c.startAll()
		c.waitLeader(time.Minute)
	})
}
