package sim_test

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// sparePaths returns the number of spare paths for a seed; none for about half of them.
func sparePaths(seed uint64) int { return []int{0, 1, 0, 1, 0, 0, 2, 1, 0, 0, 1, 0, 1}[seed%13] }

// pathNotices collects the notifications about paths from all agents.
type pathNotices struct {
	notices.Notifier
	mu    sync.Mutex
	kinds []string
}

func (n *pathNotices) Run(context.Context) {}

func (n *pathNotices) Notify(e notify.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if strings.HasPrefix(e.Kind, "path") {
		n.kinds = append(n.kinds, e.Kind)
	}
}

// staysWhole checks that some time passes without an election, a suspicion or an incident.
func staysWhole(c *sim.Cluster, d time.Duration) {
	master := c.Master().Agent()
	term, _ := master.MasterTerm()
	for end := c.Now() + d; c.Now() < end; c.Sleep(50 * time.Millisecond) {
		if now, leads := master.MasterTerm(); !leads || now != term {
			c.Broken("the master lost its term")
			return
		}
		for _, h := range c.Hosts() {
			if v := master.Verdict(h.ID); v != haven.VerdictHealthy {
				c.Broken("%s is %s", h.ID, v)
				return
			}
		}
	}
	c.Ledger(func(s *ledger.State) {
		if len(s.Incidents) > 0 {
			c.Broken("there are %d incidents", len(s.Incidents))
		}
	})
}

func TestLostPathIsOnlyAWarning(t *testing.T) {
	for name, fault := range map[string]func(*sim.Cluster) sim.PathFault{
		"management network": func(*sim.Cluster) sim.PathFault { return sim.PathFault{} },
		"from the master":    func(c *sim.Cluster) sim.PathFault { return sim.PathFault{From: c.Master(), OneWay: true} },
		"to the master":      func(c *sim.Cluster) sim.PathFault { return sim.PathFault{To: c.Master(), OneWay: true} },
		"a spare link":       func(c *sim.Cluster) sim.PathFault { return sim.PathFault{Network: 1, From: c.Follower()} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var sent pathNotices
			wrap := func(_ *sim.Host, d *agent.Deps) { d.Notifier = &sent }
			run(t, sim.Scenario{Seed: 1, Hosts: 4, VMs: 4, SparePaths: 1, Watchdogs: true, PlainHelpers: true, Unsettled: true, Wrap: wrap, Script: func(c *sim.Cluster) {
				c.Sleep(20 * time.Second)
				f := fault(c)
				var want []haven.HostID
				for _, h := range c.Hosts() {
					if h == cmp.Or(f.From, f.To, h) {
						want = append(want, h.ID)
					}
				}
				repair := c.BreakPath(f)
				staysWhole(c, 30*time.Second)
				statusUntil(c, c.At(1), "a warning", func(st client.Status) bool {
					p, _ := problemOf(st, client.CausePathLost)
					return st.Healthy && p.Level == client.LevelWarning && slices.Equal(p.Hosts, want)
				})
				repair()
				staysWhole(c, 55*time.Second)
				// The connections are still on the other network.
				c.BreakPath(sim.PathFault{Network: 1 - f.Network})
				staysWhole(c, 4*time.Second)
			}})
			if want := []string{notify.KindPathLost, notify.KindPathsOK}; !slices.Equal(sent.kinds, want) {
				t.Errorf("notifications: %v, want %v", sent.kinds, want)
			}
		})
	}
}

func TestFailoverWithoutManagementNetwork(t *testing.T) {
	for _, how := range []sim.Failure{sim.PowerLoss, sim.Hang} {
		t.Run(string(how), func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, SparePaths: 1, NFS: true, Leases: 10 * time.Minute, Unsettled: true, Script: func(c *sim.Cluster) {
				c.Sleep(20 * time.Second)
				c.BreakPath(sim.PathFault{})
				c.Sleep(10 * time.Second)
				h := c.Master()
				c.Fail(h, how)
				c.Recovered(90*time.Second, h.N())
			}})
		})
	}
}

// Nothing but probes on the spare path show that this host lives.
func TestHelperAnswersOnSparePath(t *testing.T) {
	t.Parallel()
	var probes [3]atomic.Pointer[detect.HelperProbe]
	wrap := func(h *sim.Host, d *agent.Deps) { probes[h.N()-1].Store(&d.Helper) }
	run(t, sim.Scenario{Seed: 1, VMs: 3, SparePaths: 1, Wrap: wrap, NoHeartbeats: true, Config: fenceWithoutStore, Unsettled: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		c.BlindDisks(true)
		c.BreakPath(sim.PathFault{From: h})
		h.KillAgent()
		c.Calm(30 * time.Second)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if answers, why := (*probes[c.Master().N()-1].Load())(ctx, h.ID); answers != haven.Yes {
			c.Broken("the helper of %s does not answer: %s", h.ID, why)
		}
		if v := c.Verdict(h); v != haven.VerdictAgentDown {
			c.Broken("%s is %s", h.ID, v)
		}
	}})
}

func TestSetAddress(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { s.Hosts, s.PlainHelpers = 4, true }, func(d *desk) {
		d.Sleep(20 * time.Second)
		d.Adopt()
		d.expect("haven host set-address {host} 10.0.0.999", 2, "is not an IP address")
		d.expect("haven host set-address {host} 10.0.0.99", cli.ExitRefused, "no interface of {host} has the address 10.0.0.99")
		for other, why := range map[string]string{"10.0.0.11": "first address of this host", "10.0.0.12": "also an address of host kvm-2", "127.0.0.1": "loopback", "10.1.0.12": "not of a BMC"} {
			if code, out := d.haven("haven host set-address kvm-1 --force --other "+other, false); code == 0 || !strings.Contains(out, why) {
				d.Broken("--other %s: exit %d: %s", other, code, out)
			}
		}
		d.expect("haven config set hosts.kvm-1.address=10.0.0.98 hosts.kvm-2.address=10.0.0.99", cli.ExitRefused, "one at a time")
		for i, h := range d.Hosts() { // the master, voters and a non-voter
			first, other := netip.AddrFrom4([4]byte{10, 30, 0, byte(1 + i)}), netip.AddrFrom4([4]byte{10, 31, 0, byte(1 + i)})
			h.AddAddresses(first, other)
			d.expect(fmt.Sprintf("haven host set-address %s %s --other %s", h.ID, first, other), 0, "restarts to use its new address")
			d.Calm(20 * time.Second)
			d.expect("haven status --check", 0)
		}
		d.BreakPath(sim.PathFault{}) // the old network
		d.Calm(15 * time.Second)
		d.expect("haven status --check", 0, "!no answer at")
		d.expect("haven members", 0, "!10[.]0[.]0[.]")
		d.expect("haven host set-address {host} --other none", 0, "- hosts.{host}.other_addresses")
		d.expect("haven host set-address {host} --other none", 0, "Nothing to change")
	})
}

func TestSetAddressKeepsStorageCutsWhole(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { s.Cuts, s.PlainHelpers = true, true }, func(d *desk) {
		d.Adopt()
		d.expect("haven host set-address {host} 10.0.0.99 --force", cli.ExitRefused, "storage_addresses")
	})
}
