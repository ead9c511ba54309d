package sim_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// noBMCAdvice matches no output that misses a BMC, or doubts one.
const noBMCAdvice = "!no fence device|Configure its BMC|belong to another host"

func TestStatusOfSiteWithOnlyLeases(t *testing.T) {
	cannotReset := func(s *sim.Scenario) {
		onlyLeases(s)
		s.Wrap = func(_ *sim.Host, deps *agent.Deps) {
			deps.Hypervisor.Reset = func() error { return errors.New("not permitted") }
		}
	}
	returnsWithoutReset := func(d *desk) {
		d.expected = "^P12 .*the NFS gate of .* is closed"
		d.Silence(d.h, true)
		d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
		d.h.KillHelper() // It would reset the host too.
		d.Silence(d.h, false)
		d.Sleep(20 * time.Second)
		d.expect("haven status", 0, "^{host} is back, and resets itself", "Nothing yet", noBMCAdvice)
		d.Sleep(80 * time.Second)
		d.expect("haven status --check", cli.ExitUnhealthy, "^{host} has not reset itself", "Reset {host} by hand", noBMCAdvice)
		d.expect("haven hosts {host}", 0, "Lease revoked", "!fence device may belong")
		d.h.PowerOff(true)
		d.h.PowerOn()
	}
	playLeaseCases(t, []leaseCase{
		{name: "healthy", script: func(d *desk) {
			d.Sleep(30 * time.Second) // The start-up grace ends.
			d.expect("haven status --check", 0, "Lease in force", "!Warning", noBMCAdvice)
			d.expect("haven hosts {host}", 0, "Lease held")
			d.expect("haven plan --fail {host}", 0, "about 16s after the failure", "!Locks", noBMCAdvice)
			d.expect("haven drill --fail {host}", 0, "its NFS sessions have ended", "would restart in about")
			d.expect("haven disarm --reason switch", 0)
			d.untilOnlyLeased()
			d.expect("haven status --verbose", 0, "!no storage lease", noBMCAdvice)
			d.expect("haven arm", 0)
			d.expect("haven status --verbose", 0, "!no storage lease, because", noBMCAdvice)
		}},
		{name: "pulled plug", script: func(d *desk) {
			d.h.PowerOff(true)
			d.Sleep(12 * time.Second)
			d.expect("haven status", 0, "Haven waits for its storage lease to expire", "Nothing yet", noBMCAdvice)
			untilCommitted[ledger.ProveDead](d, leaseProofWithin)
			d.Recovered(restartAfterProof, d.h.N())
			d.Sleep(30 * time.Second)
			d.expect("haven status --verbose", 0, "{host} failed and was cut off", "resets itself if it returns", "!no storage lease", noBMCAdvice)
		}},
		{name: "on the host that is cut off", script: func(d *desk) {
			master := d.at
			d.Silence(d.h, true)
			d.Sleep(20 * time.Second)
			d.at = d.h
			d.expect("haven status", 0, "stalled until a master is back", "last resort, root can run 'haven fence open'", "!keeps running")
			d.at = master
			d.Silence(d.h, false)
			d.untilResetAndBack()
		}},
		{name: "a host does not reset itself", setUp: cannotReset, long: true, script: returnsWithoutReset},
		{name: "nor one with a store that is not on NFS", long: true, script: returnsWithoutReset, setUp: func(s *sim.Scenario) {
			cannotReset(s)
			s.Stores, s.BlockStores = 2, 1
		}},
	})
}

func TestStatusSaysOnceWhyTwoHostsHaveNoLease(t *testing.T) {
	whenReady(t, installed(2, setup.Plan{Lease: true, Set: []string{"fencing.pulled_plug=operator"}}), func(d *desk) {
		d.expect("haven status --check", cli.ExitOK, `\S+, \S+: no storage lease, because fewer than three machines vote; only its BMC covers it`, `Add a third host or a witness`)
	})
}

func TestLeaseMetricIsAbsentOnStandby(t *testing.T) {
	var handlers sync.Map
	setUp := func(s *sim.Scenario) {
		onlyLeases(s)
		s.Wrap = func(h *sim.Host, deps *agent.Deps) { handlers.Store(h, deps.Metrics.Handler()) }
	}
	playLeaseCases(t, []leaseCase{{name: "follower", setUp: setUp, script: func(d *desk) {
		want := func(line string) {
			page := httptest.NewRecorder()
			handler, _ := handlers.Load(d.h)
			handler.(http.Handler).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			if got := regexp.MustCompile(`(?m)^haven_lease_held.*`).FindString(page.Body.String()); got != line {
				d.Broken("the metrics have %q, want %q", got, line)
			}
		}
		want("haven_lease_held 1")
		d.expect("haven disarm --reason switch", 0)
		d.untilOnlyLeased()
		want("")
		d.expect("haven arm", 0)
		d.h.KillHelper()
		d.Sleep(10 * time.Second)
		want("haven_lease_held 0")
		d.h.StartHelper()
	}}})
}
