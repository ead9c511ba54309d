package sim_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// withMetrics runs a script on three hosts. scrape returns the master's metrics, or "" if there is no master.
func withMetrics(t *testing.T, script func(d *desk, scrape func() string)) {
	var handlers sync.Map
	whenReady(t, func(s *sim.Scenario) {
		installed(3, setup.Plan{})(s)
		s.BootTakes = 50 * time.Second
		s.Wrap = func(h *sim.Host, deps *agent.Deps) { handlers.Store(h, deps.Metrics.Handler()) }
	}, func(d *desk) {
		script(d, func() string {
			page := httptest.NewRecorder()
			if handler, ok := handlers.Load(d.Master()); ok {
				handler.(http.Handler).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			}
			return strings.Join(regexp.MustCompile(`(?m)^haven_(vms|vm_up|failover|rolling|holds|host_verdict).*\n`).FindAllString(page.Body.String(), -1), "")
		})
	})
}

func TestMetricsCountDownVMsAsTheStatusDoes(t *testing.T) {
	withMetrics(t, func(d *desk, scrape func() string) {
		d.h.PowerOff(true)
		d.Sleep(6 * time.Minute)
		d.expect("haven status", 0, "1 VM is down")
		if page := scrape(); !strings.Contains(page, `haven_vms{state="waiting"} 1`) || !strings.Contains(page, `haven_vms{state="running"} 2`) {
			d.Broken("the metrics differ from the status:\n%s", page)
		}
	})
}

func TestMonitoringFollowsEachVM(t *testing.T) {
	withMetrics(t, func(d *desk, scrape func() string) {
		expectVM := func(desired string, up, series int) {
			want := d.fill(fmt.Sprintf(`haven_vm_up{desired=%q,uuid=%q,vm="{vm}"} %d`, desired, d.vm(), up))
			if page := scrape(); !strings.Contains(page, want) || strings.Count(page, "haven_vm_up{") != series {
				d.Broken("want %s among %d series:\n%s", want, series, page)
			}
		}
		const plugin = "haven status --nagios"
		expectVM("running", 1, 3)
		d.expect(plugin, 0, `^HAVEN OK: All 3 hosts are healthy.* \| hosts_up=3;;;0;3 vms_up=3;;;0;3 `)

		d.h.PowerOff(true)
		d.Sleep(time.Minute)
		expectVM("running", 0, 3)
		d.expect(plugin, 2, "^HAVEN CRITICAL: {host} has failed; 1 VM is down")

		d.follow(confirmHost, true)
		d.Recovered(time.Minute, d.h.N())
		d.Sleep(5 * time.Second)
		expectVM("running", 1, 3)
		d.expect(plugin, 1, "^HAVEN WARNING: {host} .*all 3 protected VMs run")

		d.expect("haven vm shutdown {vm} --wait", 0)
		d.expect(fmt.Sprint("haven vm unprotect vm", d.at.N()), 0)
		d.Sleep(5 * time.Second)
		expectVM("stopped", 0, 2)

		otherThan(d.Cluster, d.h).KillAgent()
		d.Sleep(30 * time.Second)
		d.expect(plugin, 3, `^HAVEN UNKNOWN: [^|]* has no quorum[^|]*$`)
	})
}

func TestOnlyAPausedRollRaisesAlerts(t *testing.T) {
	withMetrics(t, func(d *desk, scrape func() string) {
		alarming := regexp.MustCompile(`level="blocking"|verdict="(dead|failed)"|(state="waiting"\}|awaiting_operator) [1-9]`)
		d.expect(fullRoll+" --detach", 0)
		for range 10 {
			d.Sleep(10 * time.Second)
			if page := scrape(); alarming.MatchString(page) {
				d.Broken("an alert is pending:\n%s", page)
			}
		}
		d.Until("a problem that the roll explains", time.Minute, func() bool { return strings.Contains(scrape(), `level="planned"`) })
		if page := scrape(); !strings.Contains(page, "haven_rolling 1") {
			d.Broken("the metrics do not show the roll:\n%s", page)
		}
		d.expect("haven roll pause", 0)
		if page := scrape(); !strings.Contains(page, `level="blocking"`) || !strings.Contains(page, "haven_rolling 0") {
			d.Broken("a paused roll hides the problem:\n%s", page)
		}
	})
}
