package sim_test

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// servedBySecondHost has all other hosts mount these directories from kvm-2.
func servedBySecondHost(points ...string) func(*sim.Host, *agent.Deps) {
	return func(h *sim.Host, d *agent.Deps) {
		var table []byte
		for i, point := range points {
			if h.N() != 2 {
				table = fmt.Appendf(table, "3%d 22 0:4%[1]d / %s rw - nfs4 kvm-2:%[2]s addr=%s\n", i, point, d.Config.Hosts["kvm-2"].Address)
			}
		}
		d.Machine = diagnose.MountsOnly(fstest.MapFS{"proc/self/mountinfo": {Data: table}})
	}
}

func TestHostThatServesTheDisksFailsTheCheck(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { s.Wrap = servedBySecondHost(sim.Pool) }, func(d *desk) {
		untilListed(d.Cluster, time.Minute, client.CauseStorageServer, client.LevelBlocking)
		serves := "it serves the VMs' storage at " + sim.Pool
		d.expect("haven status --check", cli.ExitUnhealthy, "kvm-2: "+serves)
		d.expect("haven plan --fail kvm-2", 0, "NO VM would restart: kvm-2: "+serves)
		d.expect("haven plan --fail kvm-3", 0, "!"+serves)
		d.expect("haven roll --dry-run --reboot", 0, "Risk: "+serves)
		d.expect("haven maintenance on kvm-2 --migrate --wait", 0, "do not reboot it .*"+serves, "!can be rebooted")
		d.expect("haven hosts kvm-2", 0, "do not reboot it .*"+serves, "!can be rebooted")
		d.expect("haven status --check", cli.ExitUnhealthy, "kvm-2: "+serves)
		d.expect("haven maintenance off kvm-2", 0)
	})
}

func TestHostThatServesTheOnlyStoreFailsTheCheck(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { s.Wrap = servedBySecondHost("/store1") }, func(d *desk) {
		untilListed(d.Cluster, time.Minute, client.CauseStorageServer, client.LevelBlocking)
		d.expect("haven status --check", cli.ExitUnhealthy, "kvm-2: it serves store store1")
	})
}

func TestStoreThatAHostServesIsNoThirdVoter(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) {
		s.Hosts, s.VMs = 2, 2
		s.NoStoreVote = true
		s.Wrap = servedBySecondHost("/store1")
	}, func(d *desk) {
		d.Sleep(2 * time.Minute)
		if d.StoreVotes() {
			d.Broken("the store votes")
		}
		d.expect("haven status --check", cli.ExitUnhealthy, "store store1 cannot be the third voter, because kvm-2 serves it")
	})
}
