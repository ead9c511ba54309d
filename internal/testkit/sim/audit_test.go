package sim_test

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// Refusals and audit entries name VMs and hosts, and quote no route and no ledger command.
func TestRefusalsAndAuditArePlain(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 2, Script: func(c *sim.Cluster) {
		vm, running := "/v1/vms/"+string(sim.VMID(2)), "vm2 is already running on "+string(c.At(2).ID)
		if err := c.Operate(vm+"/retry", client.Act{By: "maria"}); err == nil || !strings.HasSuffix(err.Error(), running) {
			c.Broken("retry of a running VM: %v", err)
		}
		if err := c.Operate(vm+"/migrate", client.Act{By: "maria", To: c.At(2).ID}); err == nil || !strings.HasSuffix(err.Error(), "vm2 is already on "+string(c.At(2).ID)) {
			c.Broken("migration to its own host: %v", err)
		}
		if err := c.Operate(client.PathTokens, client.TokenAct{Name: "ci", Role: "admin"}); err != nil {
			c.Broken("token: %v", err)
		}
		var log []client.Audit
		if err := c.Ask(c.Follower(), client.PathAudit, &log); err != nil || len(log) != 3 {
			c.Broken("audit log: %+v, %v", log, err)
			return
		}
		if !strings.HasSuffix(log[0].Sentence, ` created the API token "ci" (admin)`) || strings.Contains(log[1].DetailText, "ledger") ||
			!strings.HasSuffix(log[2].Sentence, " tried to retry the start of vm2") || log[2].DetailText != running {
			c.Broken("audit log: %+v", log)
		}
	}})
}

// A drill is recorded once, whichever host was asked, and a mistyped one is not.
func TestAuditLogHasEachDrill(t *testing.T) {
	whenReady(t, nil, func(d *desk) {
		d.expect("haven drill --fail kvm-9", cli.ExitFailed, "not a hypervisor")
		for _, asked := range []*sim.Host{d.Master(), d.Follower()} {
			d.at = asked
			d.expect("haven drill --fail {host}", cli.ExitOK)
		}
		log := get[[]client.Audit](d.Cluster, client.PathAudit)
		if len(log) != 2 || log[0].Agent != d.at.ID {
			d.Broken("audit log: %+v", log)
		}
		for _, entry := range log {
			if entry.Sentence != d.fill("root ran a drill of {host}") || !strings.Contains(entry.Detail, "would restart") {
				d.Broken("audit entry: %+v", entry)
			}
		}
	})
}
