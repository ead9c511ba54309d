package sim_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// refuse checks that a request is refused for a cause, and that no migration or maintenance
// is recorded.
func refuse(c *sim.Cluster, path string, act client.Act, cause string) {
	act.Reason = "test"
	var answer *client.Error
	if err := c.Operate(path, act); !errors.As(err, &answer) || answer.Status != http.StatusConflict || !strings.Contains(answer.Detail, cause) {
		c.Broken("%s %+v: %v, want a refusal with %q", path, act, err, cause)
	}
	c.Ledger(func(s *ledger.State) {
		for _, vm := range s.VMs {
			if vm.MoveRequest != nil || s.Hosts[vm.Owner].Maintenance != nil {
				c.Broken("%s left a request about %s in the ledger", path, vm.Name)
			}
		}
	})
}

func TestImpossibleRequestsAreRefused(t *testing.T) {
	migrate := func(vm int) string { return fmt.Sprintf("/v1/vms/vm%d/migrate", vm) }
	maintain := func(h *sim.Host) string { return "/v1/hosts/" + string(h.ID) + "/maintenance" }
	group := func(c *sim.Cluster, rule haven.GroupRule, vms ...int) {
		for _, vm := range vms {
			setPolicy(c, vm, haven.Policy{Groups: []haven.Group{{Name: "db", Rule: rule, Strength: haven.GroupStrict}}})
		}
	}
	for name, script := range map[string]func(*sim.Cluster, *sim.Host){
		"dead host": func(c *sim.Cluster, h *sim.Host) {
			makeRider(c, h)
			h.PowerOff(true)
			c.Sleep(5 * time.Second)
			gone := string(h.ID) + " does not respond"
			refuse(c, migrate(h.N()), client.Act{}, gone)
			refuse(c, migrate(h.N()), client.Act{WhenPossible: true}, gone)
			refuse(c, migrate(rider), client.Act{}, "does not report")
			refuse(c, migrate(c.Master().N()), client.Act{To: h.ID}, gone)
			refuse(c, maintain(h), client.Act{VMs: "migrate"}, gone)
			refuse(c, maintain(h), client.Act{VMs: "shutdown"}, gone)
			operate(c, maintain(h))
		},
		"keep apart": func(c *sim.Cluster, h *sim.Host) {
			makeRider(c, h)
			group(c, haven.KeepApart, 1, 2, 3)
			refuse(c, migrate(h.N()), client.Act{}, "db")
			refuse(c, migrate(h.N()), client.Act{To: c.Master().ID}, "db")
			refuse(c, maintain(h), client.Act{VMs: "migrate"}, fmt.Sprintf("vm%d cannot migrate", h.N()))
			setPolicy(c, rider, haven.Policy{AllowedHosts: []haven.HostID{h.ID}})
			refuse(c, migrate(rider), client.Act{To: c.Master().ID}, "may run")
		},
		"keep together": func(c *sim.Cluster, h *sim.Host) {
			c.UserStart(h, 4)
			c.Sleep(10 * time.Second)
			group(c, haven.KeepTogether, h.N(), 4)
			refuse(c, migrate(4), client.Act{}, "db")
			for _, vm := range []int{h.N(), 4} {
				if err := c.Operate(migrate(vm), client.Act{WhenPossible: true}); err != nil {
					c.Broken("vm%d: %v", vm, err)
				}
			}
			c.Until("an empty host", time.Minute, func() bool { return len(h.Machine.Present()) == 0 })
			c.Sleep(10 * time.Second)
			to := c.Host(c.World.RunsOn(sim.VMID(4))[0])
			if err := c.Operate(maintain(to), client.Act{VMs: "migrate", Reason: "test"}); err != nil {
				c.Broken("a maintenance moves the whole group: %v", err)
			}
			c.Until("the group's second move", time.Minute, func() bool { return len(to.Machine.Present()) == 0 })
		},
		"disarmed": func(c *sim.Cluster, h *sim.Host) {
			operate(c, "/v1/disarm")
			refuse(c, migrate(h.N()), client.Act{}, "disarmed")
			refuse(c, maintain(h), client.Act{VMs: "migrate"}, "disarmed")
			h.Machine.UserStop(sim.VMID(h.N()), false)
			c.Sleep(5 * time.Second)
			h.PowerOff(false)
			c.Sleep(20 * time.Second)
			start := fmt.Sprintf("/v1/vms/vm%d/start", h.N())
			refuse(c, start, client.Act{}, "disarmed")
			operate(c, "/v1/arm")
			setPolicy(c, h.N(), haven.Policy{AllowedHosts: []haven.HostID{h.ID}})
			refuse(c, start, client.Act{}, "cannot start")
		},
		"paused": func(c *sim.Cluster, h *sim.Host) {
			h.Machine.Pause(sim.VMID(h.N()), "user")
			c.Sleep(5 * time.Second)
			refuse(c, migrate(h.N()), client.Act{}, "paused")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) { script(c, c.Follower()) }})
		})
	}
}
