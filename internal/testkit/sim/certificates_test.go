package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// P8: certificates that end together take no working cluster apart. Hosts go on reporting, and
// an operator who is connected to any of them still reaches the master.
func TestCertificatesEnd(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 1, Certificates: 2 * time.Minute, Unsettled: true, Script: func(c *sim.Cluster) {
		for c.Now() < 4*time.Minute {
			for _, h := range c.Hosts() { // It answers by itself, and the operator's connection stays open.
				if err := c.Ask(h, client.PathWhoAmI, &struct{}{}); err != nil {
					t.Errorf("%s: %v", h.ID, err)
				}
			}
			c.Sleep(time.Minute)
		}
		for _, h := range c.Hosts() {
			if st, err := c.Status(h); err != nil || st.HostsUp != 3 || st.Stale {
				t.Errorf("%s says %+v, %v", h.ID, st, err)
			}
		}
	}})
}
