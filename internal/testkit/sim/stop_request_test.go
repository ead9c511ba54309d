package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// expectForecast checks that the plan and the view of the VM agree on whether it would be restarted.
func (l lifecycle) expectForecast(restarts bool) {
	planned, plan := `"to": ?"`, "haven plan --fail {host} -o json"
	if !restarts {
		planned = "!" + planned
	}
	l.expect(plan, cli.ExitOK, planned)
	vm := get[client.VMDetail](l.Cluster, fmt.Sprint("/v1/vms/vm", l.h.N()))
	ready := vm.Readiness != nil && vm.Readiness.Hang == haven.Yes
	if ready != restarts || (vm.Failover == client.FailoverReady) != restarts {
		l.Broken("the VM's failover is %q, and its readiness %+v", vm.Failover, vm.Readiness)
	}
}

// ignoreShutdown asks a guest to shut down that ignores the request.
func (l lifecycle) ignoreShutdown() {
	l.h.Machine.Deaf(true)
	l.expect("haven vm shutdown {vm}", cli.ExitOK)
	l.Sleep(10 * time.Second)
}

func TestForecastAndIncidentFollowAShutdownRequest(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"the host dies": func(l lifecycle) {
			l.ignoreShutdown()
			l.expectForecast(false)
			l.expect("haven plan --fail {host}", cli.ExitOK, "asked to shut down.* haven vm start {vm}", "!priority is off")
			l.h.PowerOff(false)
			l.staysOff()
			var incident haven.IncidentID
			l.Ledger(func(s *ledger.State) {
				for id := range s.Incidents {
					incident = id
				}
			})
			l.expect("haven explain --verbose "+string(incident), cli.ExitOK, "{vm} had been asked to shut down, and stays off", "!no protected VMs")
			l.expect("haven status", cli.ExitOK, `\({vm}\) was not restarted, because an operator had asked for a shutdown`)
		},
		"the request expires": func(l lifecycle) {
			l.ignoreShutdown()
			l.Sleep(5 * time.Minute)
			l.expectForecast(true)
		},
		"the guest had shut down": func(l lifecycle) {
			l.shutDown()
			l.Sleep(10 * time.Second)
			l.h.PowerOff(false)
			l.staysOff()
			l.expect("haven status", cli.ExitOK, `\({vm}\) was shut off at the time`, "!asked")
		},
	})
}
