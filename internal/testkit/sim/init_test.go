package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// installed is a site as 'haven init' and 'haven join' leave it, with one VM on each host.
func installed(hosts int, plan setup.Plan) func(*sim.Scenario) {
	return func(s *sim.Scenario) { s.Hosts, s.VMs, s.Init = hosts, hosts, &plan }
}

// The waits for site-wide events must not delay the recovery of one host.
func TestSingleHangIsRecoveredAtOnce(t *testing.T) {
	for _, hosts := range []int{2, 3, 5} {
		for _, master := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d hosts, master %t", hosts, master), func(t *testing.T) {
				whenReady(t, installed(hosts, setup.Plan{}), func(d *desk) {
					if master {
						d.h = d.Master()
					}
					begun := d.Now()
					d.h.Freeze(true)
					d.Recovered(20*time.Second, d.h.N())
					t.Log("recovered after", d.Now()-begun)
				})
			})
		}
	}
}

// Storage that runs on the hypervisors stalls when one of them hangs. That is no outage of the site.
func TestHangThatStallsTheStoreIsNotAwaited(t *testing.T) {
	for _, master := range []bool{false, true} {
		t.Run(fmt.Sprint("master ", master), func(t *testing.T) {
			whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
				if master {
					d.h = d.Master()
				}
				d.h.Freeze(true)
				d.AllStores(sim.StoreHangs)
				d.Sleep(25 * time.Second)
				d.AllStores("")
				d.Recovered(25*time.Second, d.h.N())
			})
		})
	}
}
