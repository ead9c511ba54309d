package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// verdictsFor waits for d, and returns the sequence of verdicts on a host during that time.
func verdictsFor(c *sim.Cluster, h *sim.Host, d time.Duration) (all []haven.Verdict) {
	for end := c.Now() + d; c.Now() < end; {
		c.Sleep(500 * time.Millisecond)
		var hosts []client.Host
		if err := c.Ask(c.Master(), "/v1/hosts", &hosts); err != nil {
			c.Broken("ask for the hosts: %v", err)
		}
		for _, v := range hosts {
			if v.Host == h.ID {
				all = append(all, v.Verdict)
			}
		}
	}
	return slices.Compact(all)
}

// TestHeartbeatReadLate guards P5 and P9. When a reader's store recovers, it finds the last heartbeat of a host
// that died meanwhile. That delays the verdict, but must not be reported as an advancing heartbeat.
func TestHeartbeatReadLate(t *testing.T) {
	race.Skip(t)
	for name, master := range map[string]bool{"by the master": true, "by a neighbour": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Stores: 2, PoolApart: true, Script: func(c *sim.Cluster) {
				h := c.Follower()
				reader := c.Hosts()[slices.IndexFunc(c.Hosts(), func(r *sim.Host) bool { return r != h && master == (r == c.Master()) })]
				c.FirstStore(reader, sim.StoreHangs)
				c.Sleep(4 * time.Second)
				h.PowerOff(true)
				c.Sleep(24 * time.Second)
				c.FirstStore(reader, "")
				seen := verdictsFor(c, h, 20*time.Second)
				if slices.Contains(seen, haven.VerdictPartitioned) || !slices.Contains(seen, haven.VerdictUnknown) || seen[len(seen)-1] != haven.VerdictFailed {
					c.Broken("verdicts on a host without power: %v", seen)
				}
			}})
		})
	}
}

// TestLastHeartbeatIsNoContradiction guards P2 and P9. When the master's store recovers, it finds the last
// heartbeat of a host that lost power meanwhile. That must discredit neither the proof nor the BMC.
func TestLastHeartbeatIsNoContradiction(t *testing.T) {
	race.Skip(t)
	for name, tt := range map[string]struct{ before, after time.Duration }{ // blind around the power cut
		"long after the proof": {3 * time.Second, 20 * time.Second},
		"soon after the proof": {3 * time.Second, 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, PoolApart: true, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
				m, h := c.Master(), c.Follower()
				c.Store(m, sim.StoreFails)
				c.Sleep(tt.before)
				h.PowerOff(false)
				c.Sleep(tt.after)
				c.Store(m, "")
				if seen := verdictsFor(c, h, 6*time.Second); !slices.Equal(seen, []haven.Verdict{haven.VerdictDead}) {
					c.Broken("verdicts on a host that is proved dead: %v", seen)
				}
				c.Ledger(func(s *ledger.State) {
					if why := s.Hosts[h.ID].Power.Distrust; why != "" {
						c.Broken("a BMC that told the truth is distrusted: %s", why)
					}
				})
			}})
		})
	}
}

// TestDeathWhileDisksAreWatched guards P4: the last writes of a host's VMs count for their
// whole time, if they were seen after its agent fell silent. TestMainsLostAfterStall has earlier ones.
func TestDeathWhileDisksAreWatched(t *testing.T) {
	race.Skip(t)
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, PoolApart: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		c.Isolate(h, true)
		c.Sleep(27 * time.Second)
		h.PowerOff(true)
		if seen := verdictsFor(c, h, 30*time.Second); slices.Contains(seen, haven.VerdictFailed) || seen[len(seen)-1] != haven.VerdictUnreachable {
			c.Broken("verdicts while its last writes count: %v", seen)
		}
		verdict(c, h, 15*time.Second, haven.VerdictFailed)
	}})
}
