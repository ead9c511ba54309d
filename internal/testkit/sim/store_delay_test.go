package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
)

// delays returns milliseconds as durations; with -short, only the first two.
func delays(millis ...time.Duration) (all []time.Duration) {
	if testing.Short() {
		millis = millis[:2]
	}
	for _, n := range millis {
		all = append(all, n*time.Millisecond)
	}
	return all
}

// Up to 100 ms the failover works. Beyond that it works too, or the check has failed.
func TestTwoHostsFailOverOnSlowStorage(t *testing.T) {
	for name, fail := range map[string]func(d *desk){
		"the master dies": func(d *desk) {
			d.h = d.Master()
			d.h.PowerOff(false)
		},
		"the follower hangs": func(d *desk) { d.h.Freeze(true) },
	} {
		for _, each := range delays(25, 100, 12, 60, 110, 120, 123, 125, 130, 140, 160) {
			t.Run(fmt.Sprint(name, " at ", each), func(t *testing.T) {
				whenReady(t, installed(2, setup.Plan{}), func(d *desk) {
					d.DelayStores(each)
					d.Calm(30 * time.Second)
					st, err := d.Status(d.at)
					if err != nil {
						d.Broken("%v", err)
						return
					}
					if st.Readiness.State != client.ReadinessReady {
						t.Logf("not ready: %+v", st.Readiness.Problems)
						if each <= 100*time.Millisecond {
							d.Broken("the check fails")
						}
						return
					}
					begun := d.Now()
					fail(d)
					d.Recovered(time.Minute, d.h.N())
					t.Log("recovered after", d.Now()-begun)
				})
			})
		}
	}
}

func TestTwoHostsOutlastTooSlowStorage(t *testing.T) {
	for _, each := range delays(150, 5000, 250, 400, 1000) {
		t.Run(each.String(), func(t *testing.T) {
			whenReady(t, installed(2, setup.Plan{Watchdog: true}), func(d *desk) {
				keepsMaster(d.Cluster, func() {
					d.DelayStores(each)
					d.Calm(time.Minute)
					readinessSays(d.Cluster, d.at, "would need the vote of store store1")
					d.DelayStores(0)
				}, 10*time.Second)
			})
		})
	}
}
