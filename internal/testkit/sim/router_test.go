package sim_test

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// routing reports whether a host reaches an address through the router VM.
type routing func(from *sim.Host, to netip.Addr) bool

const routerMAC, nasAddress = "52:54:00:ab:cd:ef", "10.9.0.5"

// withRouter runs a script while the second host has the VM gw. The script can change the routes.
func withRouter(s sim.Scenario, script func(c *sim.Cluster, route func(routing))) sim.Scenario {
	var routes atomic.Pointer[routing]
	s.Seed, s.PlainHelpers, s.Unsettled = 1, true, true
	s.Wrap = func(h *sim.Host, d *agent.Deps) {
		d.Machine = diagnose.MountsOnly(fstest.MapFS{"proc/self/mountinfo": {Data: []byte("30 22 0:40 / /store1 rw - nfs4 nas:/a addr=" + nasAddress)}})
		d.NextHops = func(addrs []netip.Addr) (map[netip.Addr]string, error) {
			macs := map[netip.Addr]string{}
			for _, addr := range addrs {
				macs[addr] = "00:25:90:00:00:01"
				if routed := routes.Load(); routed != nil && (*routed)(h, addr) {
					macs[addr] = routerMAC
				}
			}
			return macs, nil
		}
	}
	s.Script = func(c *sim.Cluster) {
		nic := "<interface type='bridge'><mac address='" + strings.ToUpper(routerMAC) + "'/><source bridge='br0'/></interface></devices>"
		if _, err := c.At(2).Machine.UserStart(bytes.Replace(world.XML(sim.VMID(9), "gw", 64), []byte("</devices>"), []byte(nic), 1)); err != nil {
			c.Broken("start the router: %v", err)
		}
		untilHealthy(c)
		script(c, func(r routing) {
			routes.Store(&r)
			c.Sleep(40 * time.Second)
		})
	}
	return s
}

// expectRouter checks that readiness names the router, and that a blocking one affects only its own host.
func expectRouter(c *sim.Cluster, level client.ProblemLevel, behind string) {
	st, p := untilListed(c, time.Second, client.CauseRouterVM, level)
	named := strings.Contains(p.Detail, "VM gw is the next hop to "+behind) && slices.Equal(p.Hosts, []haven.HostID{c.At(2).ID})
	if level != "" && !named || st.Healthy == (level == client.LevelBlocking) {
		c.Broken("with %q behind the router: %s %+v", behind, st.Sentence, p)
	}
	for _, h := range st.Readiness.Hosts {
		if want := haven.TriOf(level != client.LevelBlocking || h.Host != c.At(2).ID); h.Hang.Recovers != want {
			c.Broken("with %q behind the router: %+v", behind, h)
		}
	}
}

func toNAS(_ *sim.Host, to netip.Addr) bool { return to.String() == nasAddress }

func toBMCs(from *sim.Host, to netip.Addr) bool {
	return netip.PrefixFrom(from.BMCAddress(1), 16).Contains(to)
}

func TestReadinessNamesARouterVM(t *testing.T) {
	run(t, withRouter(sim.Scenario{VMs: 3}, func(c *sim.Cluster, route func(routing)) {
		route(toBMCs)
		expectRouter(c, client.LevelBlocking, "fence device bmc of ")
		route(func(from *sim.Host, to netip.Addr) bool { return toBMCs(from, to) && from != c.At(3) })
		expectRouter(c, client.LevelWarning, "fence device bmc of ")
		route(toNAS)
		expectRouter(c, client.LevelBlocking, "store store1")
		route(func(_ *sim.Host, to netip.Addr) bool { return to == c.At(3).Addr })
		expectRouter(c, client.LevelBlocking, "voter "+string(c.At(3).ID))
		route(func(*sim.Host, netip.Addr) bool { return false })
		expectRouter(c, "", "")
	}))
}

// The kernel has no neighbour entry for the router until the host has sent something, and drops an unused one.
func TestMissingNextHopIsUnknown(t *testing.T) {
	var resolved atomic.Bool
	resolved.Store(true)
	s := withRouter(sim.Scenario{VMs: 3}, func(c *sim.Cluster, route func(routing)) {
		route(toBMCs)
		resolved.Store(false)
		c.Sleep(time.Minute)
		expectRouter(c, client.LevelBlocking, "fence device bmc of ")
		for _, h := range c.Hosts() {
			restartAgent(c, h)
		}
		c.Sleep(time.Minute)
		st, p := untilListed(c, time.Minute, client.CauseRouterVM, client.LevelPending)
		if st.Healthy || !slices.Contains(p.Hosts, c.At(2).ID) || forecastOf(*st.Readiness, c.At(2)).Hang.Recovers != haven.Unknown {
			c.Broken("without a next hop: %s %+v", st.Sentence, st.Readiness)
		}
		resolved.Store(true)
		c.Sleep(15 * time.Second)
		expectRouter(c, client.LevelBlocking, "fence device bmc of ")
	})
	withRoutes := s.Wrap
	s.Wrap = func(h *sim.Host, d *agent.Deps) {
		withRoutes(h, d)
		kernel := d.NextHops
		d.NextHops = func(addrs []netip.Addr) (map[netip.Addr]string, error) {
			macs, err := kernel(addrs)
			for addr := range macs {
				if !resolved.Load() && toBMCs(h, addr) {
					macs[addr] = ""
				}
			}
			return macs, err
		}
	}
	run(t, s)
}

func TestRouterVMOnlyWarnsIfThereIsAnotherWay(t *testing.T) {
	run(t, withRouter(sim.Scenario{VMs: 3, Watchdogs: true, Stores: 2, SparePaths: 1}, func(c *sim.Cluster, route func(routing)) {
		route(toBMCs)
		expectRouter(c, client.LevelWarning, "fence device bmc of ")
		route(func(from *sim.Host, to netip.Addr) bool { return toNAS(from, to) || to == c.At(3).Addr })
		expectRouter(c, client.LevelWarning, "store store1")
		// The watchdog proves nothing unless the survivors read all stores.
		route(func(from *sim.Host, to netip.Addr) bool { return toNAS(from, to) || toBMCs(from, to) })
		expectRouter(c, client.LevelBlocking, "fence device bmc of ")
	}))
}
