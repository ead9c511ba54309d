package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func withFailback(yaml string) string {
	return strings.Replace(yaml, "\nhosts:", "\nmigration: {failback_after_failure: true, failback_delay: 1m}\nhosts:", 1)
}

// TestFailback: of three VMs that a failure displaced, two return to their host without a restart,
// one at a time, and the one that opted out stays.
func TestFailback(t *testing.T) {
	for name, meanwhile := range map[string]func(*sim.Cluster){
		"undisturbed":                         func(*sim.Cluster) {},
		"the master changes during the delay": replaceMaster,
		"the master changes during a migration": func(c *sim.Cluster) {
			m := c.Master()
			c.Once(func(e sim.Event) bool { _, ok := e.Command.(ledger.BeginMigration); return ok }, func(sim.Event) {
				m.KillAgent()
				c.After(5*time.Second, m.StartAgent)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 3, VMs: 9, Config: withFailback, Script: func(c *sim.Cluster) {
				h := c.Follower()
				first, second, out := h.N(), h.N()+3, h.N()+6
				home := func(n int) bool { return slices.Equal(c.World.RunsOn(sim.VMID(n)), []haven.HostID{h.ID}) }
				setPolicy(c, out, haven.Policy{Failback: haven.FailbackOff})
				h.PowerOff(false)
				c.Recovered(time.Minute, first, second, out)
				h.PowerOn()
				c.Calm(30 * time.Second)
				if vm := get[client.VMDetail](c, fmt.Sprint("/v1/vms/vm", first)); !strings.HasPrefix(vm.Failback, "returns to "+string(h.ID)) {
					c.Broken("the VM's failback is %q", vm.Failback)
				}
				meanwhile(c)
				c.Calm(20 * time.Second)
				if home(first) || home(second) {
					c.Broken("a VM returned before the delay was over")
				}
				c.Until("the failback", 5*time.Minute, func() bool {
					c.Ledger(func(s *ledger.State) {
						if s.VMs[sim.VMID(first)].OpenMigration() != nil && s.VMs[sim.VMID(second)].OpenMigration() != nil {
							c.Broken("two VMs fail back at once")
						}
					})
					return home(first) && home(second)
				})
				c.Calm(90 * time.Second)
				if !home(first) || !home(second) || home(out) {
					c.Broken("at home: %t, %t, and the VM that opted out: %t", home(first), home(second), home(out))
				}
				once(c, 2, first, second, out)
				done := slices.DeleteFunc(get[[]client.Audit](c, "/v1/audit"), func(a client.Audit) bool {
					return !strings.HasPrefix(a.By, "failback of ") || a.Outcome != "done" || !strings.Contains(a.Reason, "displaced it from "+string(h.ID))
				})
				if len(done) != 2 {
					c.Broken("audit entries of failbacks: %+v", done)
				}
			}})
		})
	}
}
