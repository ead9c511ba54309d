package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func TestRoutineCommandsSendNoMessage(t *testing.T) {
	var mail mailbox
	run(t, sim.Scenario{Seed: 1, Hosts: 4, Founders: 4, VMs: 2, Wrap: mail.wrap, PlainHelpers: true, Script: func(c *sim.Cluster) {
		operate := func(path string, act any) {
			if err := c.Operate(path, act); err != nil {
				c.Broken("%s: %v", path, err)
			}
		}
		untilVM := func(what string, ok func(client.VM) bool) {
			c.Until(what, time.Minute, func() bool { return ok(get[client.VM](c, "/v1/vms/vm1")) })
		}
		wantMembers(c)
		untilHealthy(c)
		mail.events = nil // Those about the hosts that founded the cluster.

		target := c.At(3).ID
		host := "/v1/hosts/" + string(target)
		operate("/v1/vms/vm1/migrate", client.Act{To: target})
		untilVM("vm1 migrated", func(vm client.VM) bool { return vm.Owner == target })
		operate(host+"/maintenance", client.Act{VMs: "migrate"})
		untilVM("the host drained", func(vm client.VM) bool { return vm.Owner != target })
		operate(host+"/maintenance/end", client.Act{})
		operate("/v1/vms/vm1/shutdown", client.Act{})
		untilVM("vm1 off", func(vm client.VM) bool { return vm.State != haven.VMRunning })
		c.Sleep(3 * time.Second)
		operate("/v1/vms/vm1/start", client.Act{})
		untilVM("vm1 running", func(vm client.VM) bool { return vm.State == haven.VMRunning })
		operate(host+"/fence/test", client.Act{})
		operate(client.PathConfig, client.SettingsAct{Set: map[string]string{"migration.max_total": "3"}})
		c.Sleep(5 * time.Second)
		mail.want(c)

		operate(host+"/fence/on", client.Act{})
		c.Sleep(3 * time.Second)
		mail.want(c, notify.KindOperator)

		operate(client.PathConfig, client.SettingsAct{Set: map[string]string{"restart.start_guard": "off"}})
		c.Sleep(time.Second)
		mail.want(c, notify.KindOperator)
	}})
}
