package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// TestViews looks at tables and charts with made-up answers.
func TestViews(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	for _, test := range []struct {
		name string
		run  func(*suite, *testing.T)
	}{
		{"sorting", (*suite).sorting},
		{"stores", (*suite).storeLatency},
		{"findings", (*suite).findings},
		{"rendered text", (*suite).renderedText},
		{"not green", (*suite).notGreen},
		{"failed drill", (*suite).failedDrill},
		{"uncertain forecast", (*suite).uncertainForecast},
		{"old drill", (*suite).oldDrill},
		{"age of a state", (*suite).ageOfState},
		{"long incident", (*suite).longIncident},
		{"machine room", (*suite).machineRoom},
		{"unchecked token", (*suite).uncheckedToken},
		{"protected filter", (*suite).protectedFilter},
		{"many rules", (*suite).manyRules},
		{"hardware", (*suite).hardware},
		{"steps", (*suite).incidentSteps},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(s, t) })
	}
}

// firstRows waits until the first table of the view begins with these rows.
func (p *tab) firstRows(want ...string) {
	p.t.Helper()
	p.until(fmt.Sprint("the table begins with ", want),
		fmt.Sprintf(`[...document.querySelectorAll("#view tbody th")].slice(0, %d).map((e) => e.innerText).join(" ") === %q`, len(want), strings.Join(want, " ")))
}

// sorting sorts 4000 VMs by keyboard: numbers by value, names naturally, and across all pages.
func (s *suite) sorting(t *testing.T) {
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	all := make([]client.VM, 4000)
	for i := range all {
		all[i] = client.VM{VM: haven.VMID(fmt.Sprint(i)), Name: fmt.Sprint("vm-", i+1), Protected: true, Phase: "owned", State: haven.VMRunning, Owner: "kvm-001", MemoryMiB: 2048}
	}
	all[3000].MemoryMiB, all[2000].MemoryMiB = 512, 16384
	api.set("/v1/vms", all)
	p.view("#/vms?page=3", "VMs")
	p.firstRows("vm-201")
	p.press(`[data-sort="Memory"]`)
	p.firstRows("vm-3001", "vm-1")
	p.until("the head says how it is sorted", has(1, "[aria-sort]")+" && "+says(`[aria-sort="ascending"]`, "Memory"))
	p.until("and keeps the focus", `document.activeElement.dataset.sort === "Memory"`)
	p.press(`[data-sort="Memory"]`)
	p.firstRows("vm-2001", "vm-1")
	p.until("it is reversed", says(`[aria-sort="descending"]`, "Memory")+" && "+has(100, "tbody tr"))
	p.press(`[data-sort="Memory"]`)
	p.until("the default order is back", has(0, "[aria-sort]"))
	p.press(`[data-sort="VM"]`)
	p.firstRows("vm-1", "vm-2", "vm-3")
	p.press(`[data-sort="VM"]`)
	p.write("#filter", "vm-39")
	p.firstRows("vm-3999", "vm-3998")
	p.until("the matches are counted", says("#view", "111 of 4000 VMs"))
	p.look("sorted VMs")
	p.click(".pager a")
	p.until("the second page has the rest", has(11, "tbody tr"))
	p.write("#filter", "x")
	p.until("no match is explained", says("#view", "Nothing matches the filter."))
}

// storeLatency puts a broken host first, and filters and pages a table that is not the view's only one.
func (s *suite) storeLatency(t *testing.T) {
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	var hosts []client.StoreHost
	for i := range 25 {
		hosts = append(hosts, client.StoreHost{Host: haven.HostID(fmt.Sprint("kvm-", i+1)), State: client.PathOK, Text: "Heartbeat OK", ReadMicros: 850, WriteMicros: 2100})
	}
	hosts[22].WriteMicros = 1_400_000
	hosts[9] = client.StoreHost{Host: "kvm-10", State: client.PathDown, Text: "No heartbeat"}
	api.set("/v1/stores", []client.Store{{Store: "nfs1", Type: "dir", Hosts: hosts}, {Store: "ceph", Type: "rbd", Hosts: hosts[:2]}})
	p.view("#/stores", "Storage")
	p.until("the store is summed up", says("#view", "Working on 24 of 25 hosts. A write typically takes 2.1 ms. The slowest host is kvm-23, with 1.4 s."))
	p.firstRows("kvm-10", "kvm-1")
	p.until("samples collect", `document.querySelector(".sparkline rect:nth-child(2)")`)
	p.look("stores")
	p.press(`.pager [data-page="2"]`)
	p.firstRows("kvm-21")
	p.press(`[data-sort="Write"]`)
	p.press(`[data-sort="Write"]`)
	p.firstRows("kvm-23", "kvm-1")
	p.write("[data-filter]", "kvm-17")
	p.firstRows("kvm-17", "kvm-1", "kvm-2") // The other store's table is not filtered.
}

// findings shows each problem with its fix, and runs the doctor only when asked.
func (s *suite) findings(t *testing.T) {
	m := healthyMap(1, 3, 1)
	p, api := s.openMock(t, m)
	st := statusOf(m)
	no, yes := client.FailureOutcome{Recovers: haven.No}, client.FailureOutcome{Recovers: haven.Yes}
	st.Readiness = &client.Readiness{
		State: client.ReadinessNotReady, Summary: "The VMs of kvm-002 would not be restarted.",
		Problems: []client.ReadinessProblem{{Level: client.LevelBlocking, Hosts: []haven.HostID{"kvm-002"}, Detail: "Its BMC refuses the password.", Fix: "Correct the password in Settings."}},
		Hosts:    []client.HostReadiness{{Host: "kvm-001", VMs: 1, Hang: yes, PowerLoss: no}, {Host: "kvm-002", VMs: 1, Hang: no, PowerLoss: no}},
	}
	api.set("/v1/status", st)
	p.view("#/readiness", "Readiness")
	p.until("the problem has its fix", says(`[data-label="Fix"]`, "Correct the password in Settings."))
	p.until("the exposed host is first", says(`[aria-label="If a host failed now"] tbody tr`, "kvm-002 1 VMs need an operator"))
	p.until("a failure of the checks is reported", says(`[aria-label="Setup checks"] [role=alert]`, "The checks could not run"))
	api.set("/v1/doctor", doctor.Report{Findings: []doctor.Finding{
		{Weight: doctor.Fail, Check: "clock", Hosts: []haven.HostID{"kvm-003"}, Found: "The clock is 4 min off.", Why: "Certificates may be refused.", Advice: "Enable NTP."},
		{Weight: doctor.Warn, Check: "notify", Found: hostile, Advice: "Add a recipient."},
		{Weight: doctor.OK, Check: "stores", Found: "All stores answer."},
	}})
	p.press("#doctor-run")
	for _, text := range []string{"The checks found 1 problem and 1 warning.", "Enable NTP.", hostile, "1 check passed"} {
		p.until("the findings have "+text, says(`[aria-label="Setup checks"]`, text)+" && "+has(0, "img, #view [role=alert]"))
	}
	p.look("readiness")
	if n := api.count("/v1/doctor"); n != 2 {
		t.Errorf("the doctor ran %d times, want 2", n)
	}
}

// renderedText shows the agent's rendering of a host's stored texts in their place.
func (s *suite) renderedText(t *testing.T) {
	const stored = "as it is stored"
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	api.set("/v1/hosts", []client.Host{{
		Host: "kvm-001", Registered: true, Verdict: haven.VerdictHealthy,
		Quarantine: stored, QuarantineText: "7 dropouts in 10 min", WrongDevice: stored, WrongDeviceText: "the BMC is another host's",
		Watchdog: &client.HostWatchdog{State: "waiting", Why: stored, WhyText: "counting down"},
		Devices:  []client.DeviceStatus{{Device: "bmc", Failed: "auth", Detail: stored, DetailText: "wrong password", Why: stored, WhyText: "never read"}},
	}})
	p.view("#/hosts/kvm-001", "kvm-001")
	for _, text := range []string{"7 dropouts in 10 min", "the BMC is another host's", "counting down", "wrong password", "never read"} {
		p.until("the page has "+text, says("#view", text)+" && !("+says("#view", stored)+")")
	}
}

// failedDrill shows why a drill did not run, and which VM would stay down.
func (s *suite) failedDrill(t *testing.T) {
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	api.set("/v1/hosts", []client.Host{{Host: "kvm-001", Verdict: haven.VerdictHealthy, VMs: 2}, {Host: "tiebreaker", Role: haven.RoleWitness}})
	p.view("#/drills", "Drills")
	p.until("a witness has no drill", has(1, `[data-do="drill"]`))
	p.press(`[data-do="drill"]`)
	p.until("the error is shown", says("#drill", "The drill did not run: 404"))
	api.set("/v1/drill", client.Drill{
		Host: "kvm-001", Asked: []client.DrillProbe{{What: "power", Of: "bmc", Answer: "The BMC refuses the password."}},
		Walks: []client.DrillWalk{{
			Cause: "hung", Title: "Hangs", Outcome: client.OutcomePartial, Summary: "If kvm-001 hung now, 1 VM would stay down.",
			VMs: []client.DrillVM{{VM: "1", Name: "web", To: "kvm-002"}, {VM: "2", Name: "db", Hold: "No host has room."}},
		}},
	})
	p.press(`[data-do="drill"]`)
	p.until("the VM that stays down is shown", says(`.incident.warn tr[data-key="2"]`, "not restarted No host has room."))
	p.until("the failed check is in sight", says(`[aria-label="Checks that failed"]`, "refuses the password"))
	p.until("the row has the result", says(`[aria-label="Hosts to drill"]`, "Some stay down (Hangs)"))
}

// longIncident keeps seconds readable beside a wait of hours, and the VM that is down in sight.
func (s *suite) longIncident(t *testing.T) {
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	start := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	proved, end := start.Add(3*time.Hour), start.Add(3*time.Hour+5*time.Second)
	spans := []client.Span{{From: start, To: proved, State: "down", Text: "Down"}, {From: proved, To: end, State: "busy", Text: "Starting"}, {From: end, To: end, State: "up", Text: "Running"}}
	chart := &client.Chart{From: start, To: end}
	for i := range 40 {
		chart.Lanes = append(chart.Lanes, client.Lane{Kind: "vm", VM: haven.VMID(fmt.Sprint(i)), Label: fmt.Sprint("vm-", i), Spans: spans})
	}
	chart.Lanes = slices.Insert(chart.Lanes, 30, client.Lane{Kind: "vm", VM: "odd", Label: hostile, Spans: []client.Span{{From: start, To: end, State: "down", Text: hostile}}})
	api.set("/v1/incidents/i1", client.Incident{
		ID: "i1", Host: "kvm-002", OpenedAt: start, Chart: chart,
		Summary: client.Summary{Severity: client.SeverityWarning, Title: "kvm-002 failed", Happened: hostile, Next: "Run:", Command: "haven fence release kvm-002", Step: "release", Host: "kvm-002"},
	})
	p.view("#/incidents/i1", "kvm-002 failed")
	p.until("the VM that is down is first, and stays text", says(lane("vm"), hostile)+" && "+has(0, "img"))
	p.until("the others are folded", says(".timeline summary", "29 more VMs"))
	p.until("the command has its button", has(1, sentence("What to do")+` [data-do="release"][data-host="kvm-002"]`))
	p.until("the axis has the real time", says(".timeline .axis", ":00:05")+" && "+says(".timeline", "Long waits are drawn shorter"))
	if share := eval[float64](p, `((e) => e.getBoundingClientRect().width / e.closest("svg").getBoundingClientRect().width)(document.querySelector(".span.busy"))`); share < 0.15 || share > 0.25 {
		t.Errorf("5 s after a wait of 3 h take %.2f of the chart, want 0.2", share)
	}
	p.look("long incident")
}

// incidentSteps shows the step and the log of an incident that has no chart.
func (s *suite) incidentSteps(t *testing.T) {
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	api.set("/v1/incidents/i1", client.Incident{
		ID: "i1", Host: "kvm-002", Verdict: haven.VerdictFailed, OpenedAt: time.Now(),
		Summary:        client.Summary{Severity: client.SeverityCritical, Title: "kvm-002: failed", Next: "If it is off, run:", Command: "haven fence confirm kvm-002"},
		Timeline:       []client.TimelineEntry{{At: time.Now(), Step: haven.StepConfirmed, What: "as it was stored"}},
		ActionRequired: []client.ActionRequired{{Host: "kvm-002", Summary: "1 VM is down.", Advice: "If it is off, run", Command: "haven fence confirm kvm-002", Step: "confirm-off"}},
	})
	p.view("#/incidents/i1", "kvm-002: failed")
	p.until("the step has its button", has(1, sentence("What to do")+` [data-do="confirm-dead"]`))
	p.until("the log is unfolded", says("#view", "as it was stored"))
	api.set("/v1/incidents/i2", client.Incident{
		ID: "i2", Host: "kvm-002", OpenedAt: time.Now(),
		Summary:        client.Summary{Severity: client.SeverityCritical, Title: "kvm-002 is alive", Next: "Do not treat kvm-002 as off."},
		ActionRequired: []client.ActionRequired{{Host: "kvm-002", Command: "haven fence confirm kvm-002", Step: "confirm-off"}},
	})
	p.view("#/incidents/i2", "kvm-002 is alive")
	p.until("a summary can withhold the confirmation", says(sentence("What to do"), "Do not treat")+" && "+has(0, `.incident [data-do="confirm-dead"]`))
	eval[chromedp.Void](p, `location.hash = "#/incidents/typo"`)
	p.until("an unknown incident is reported", says("#view", "Cannot load this view: 404"))
}

// machineRoom cuts the mains of a host of the demo, and restores it.
func (s *suite) machineRoom(t *testing.T) {
	p, api := s.openMock(t, healthyMap(2, 5, 3))
	var cut atomic.Bool
	mux := http.NewServeMux()
	mux.Handle("/", api.Config.Handler)
	mux.HandleFunc("POST /demo/hosts/kvm-002/mains/{state}", func(_ http.ResponseWriter, r *http.Request) { cut.Store(r.PathValue("state") == "off") })
	mux.HandleFunc("GET /demo/hosts", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"hosts": [{"host": "kvm-001"}, {"host": "kvm-002", "mains": %[1]t, "power": %[1]t, "bmc": %[1]t, "agent": %[1]t, "network": true, "storage": true, "fan": true}], "vms": [], "events": []}`, !cut.Load())
	})
	demo := httptest.NewServer(mux)
	t.Cleanup(demo.Close)
	p.do(chromedp.Navigate(demo.URL + "/?demo"))
	p.size(1366, 768-130) // A laptop's screen, less the browser's own bars.
	p.until("the switches and the first hosts are above the fold", has(7, "[data-fault]")+" && "+has(5, "#map .host")+
		` && [...document.querySelectorAll("[data-fault], #map .zone:first-child .host")].every((e) => e.getBoundingClientRect().bottom <= innerHeight)`)
	p.write("#machine", "kvm-002")
	p.press(`[aria-label="Cut mains (BMC too): kvm-002"]`)
	p.until("power, agent and BMC cannot come back without mains", has(3, "[data-fault]:disabled"))
	p.look("machine room")
	p.press(`[aria-label="Restore mains: kvm-002"]`)
	p.until("all switches work again", has(0, "[data-fault]:disabled"))
}

// uncheckedToken opens the page of an agent that has neither a master nor a ledger to check the login's token with.
func (s *suite) uncheckedToken(t *testing.T) {
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	p.allow(`status of (404|503)`)
	mux := http.NewServeMux()
	mux.Handle("/", api.Config.Handler)
	mux.HandleFunc("/v1/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = fmt.Fprint(w, `{"detail": "cannot verify the token: no master can be reached: unavailable"}`)
	})
	agent := httptest.NewServer(mux)
	t.Cleanup(agent.Close)
	p.do(chromedp.Navigate(agent.URL))
	p.until("it says why, and how to get in", says("#sentence", "cannot verify the token: no master can be reached.")+" && "+says("#next", "haven dashboard"))
	p.picture("unchecked token")
}
