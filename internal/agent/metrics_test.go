package agent

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/internal/testkit/must"
)

var update = flag.Bool("update", false, "rewrite the generated files: the table of docs/reference/metrics.md, testdata/api.txt")

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// absentMetrics have no value on a single idle agent.
var absentMetrics = []string{
	"haven_guest_network_up",
	"haven_host_hardware_degree", "haven_host_parts", // it has no sensors
	"haven_watchdog_armed", // it is on standby
	"haven_lease_held",     // fencing.lease is off
	"haven_vms_awaiting_operator",
	"haven_hold_age_seconds", "haven_holds", "haven_notices_total", "haven_recovery_phase_seconds", "haven_watchdog_life_age_seconds",
	"haven_vm_guest_status", "haven_vm_up", "haven_refused_total", "haven_fence_device_ok", "haven_fence_device_test_age_seconds",
	"haven_notifications_dropped_total", "haven_notifications_failed_total", "haven_notifications_queued", "haven_notifications_sent_total",
	"haven_capacity_missing_bytes", "haven_survived_host_failures", // exported after ten seconds
}

// The metrics reference, the alert rules and the dashboard must match what a running agent exports. -update
// rewrites the table of the reference.
func TestMetricsMatchDocsAlertsAndDashboard(t *testing.T) {
	d := newDepsWithHosts(t, 91, 1)
	attachWatchdog(&d, &fakeWatchdog{timeout: 30 * time.Second}, newMemoryStore(), watchdog.Record{}, &fastTerms)
	notices.NewMeter(d.Metrics)
	d.Room = func() error { return nil }
	d.Space = func() (diskspace.Usage, error) { return diskspace.Usage{FreeBytes: 4096, TotalBytes: 1 << 30}, nil }
	a := run(t, d)
	awaitMaster(t, a)
	must.Eventually(t, 30*time.Second, "the agent to be registered", a.report.Registered)
	countRequests(a.requests, http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "GET", "/x", nil))
	page := func() string {
		w := httptest.NewRecorder()
		d.Metrics.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
		return w.Body.String()
	}
	for _, want := range []string{
		`haven_build_info{goversion="go1.`, "\nhaven_master 1\n", "\nhaven_master_known 1\n", "\nhaven_armed 1\n", "\nhaven_raft_voters 1\n", "\nhaven_raft_voters_answering 1\n",
		`haven_store_ok{store="nfs1"} 1`, `haven_beat_age_seconds{store="nfs1",writer="agent"} `, `haven_host_verdict{host="kvm-01",verdict="`,
		`haven_certificate_not_after_timestamp_seconds{certificate="ca"} 1`, `haven_vms{state="running"} 0`, `haven_gossip_members{state="alive"} 1`,
		`haven_api_requests_total{code="404",route="none"} 1`, "\nhaven_power_downs_counted 0\n", "\nhaven_power_downs_limit 3\n", "\nhaven_vm_manager_ok 1\n",
		"\nhaven_data_disk_free_bytes 4096\n", "\nhaven_data_disk_low 1\n", "\nhaven_data_disk_full 0\n",
	} {
		must.Eventually(t, 30*time.Second, want, func() bool { return strings.Contains(page(), want) })
	}

	defs, scraped := map[string]prom.Definition{}, page()
	table := []string{"| Metric | Type | Labels | Meaning |", "|---|---|---|---|"}
	for _, def := range d.Metrics.Definitions() {
		defs[def.Name] = def
		labels := ""
		if len(def.Labels) > 0 {
			labels = "`" + strings.Join(def.Labels, "` `") + "`"
		}
		table = append(table, fmt.Sprintf("| `%s` | %s | %s | %s |", def.Name, def.Kind, labels, def.Help))
		if shown := strings.Contains(scraped, "\n# TYPE "+def.Name+" "+def.Kind+"\n"); !shown && !slices.Contains(absentMetrics, def.Name) {
			t.Errorf("%s is not exported", def.Name)
		}
	}
	checkMetricsPage(t, strings.Join(table, "\n"))
	checkExpressions(t, "the rules", readFile(t, "../../packaging/prometheus/haven.rules.yml"), defs)
	checkExpressions(t, "the tests of the rules", readFile(t, "../../packaging/prometheus/haven.rules.test.yml"), defs)
	checkDashboard(t, readFile(t, "../../packaging/grafana/haven.json"), defs)
}

func checkMetricsPage(t *testing.T, table string) {
	t.Helper()
	const path, begin, end = "../../docs/reference/metrics.md", "<!-- begin metrics -->\n", "\n<!-- end metrics -->"
	text := readFile(t, path)
	before, rest, ok := strings.Cut(text, begin)
	body, after, ended := strings.Cut(rest, end)
	switch {
	case !ok || !ended:
		t.Fatalf("%s has no table", path)
	case body == table:
	case !*update:
		t.Errorf("%s is out of date; go test ./internal/agent -run TestMetricsMatchDocsAlertsAndDashboard -update", path)
	default:
		if err := os.WriteFile(path, []byte(before+begin+table+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

var (
	metricUsed = regexp.MustCompile(`\b(haven_[a-z0-9_]+)(?:\{([^}]*)\})?`)
	labelUsed  = regexp.MustCompile(`([a-z_]+) *(?:=~|!~|!=|=)`)
)

// checkExpressions finds metrics and labels that no agent exports.
func checkExpressions(t *testing.T, where, text string, defs map[string]prom.Definition) {
	t.Helper()
	used := metricUsed.FindAllStringSubmatch(text, -1)
	if len(used) == 0 {
		t.Errorf("%s use no metric", where)
	}
	for _, m := range used {
		def, known := defs[m[1]]
		for _, part := range []string{"_bucket", "_sum", "_count"} {
			if base, ok := strings.CutSuffix(m[1], part); ok && !known && defs[base].Kind == "histogram" {
				def, known = defs[base], true
			}
		}
		if !known {
			t.Errorf("%s use %s, which no agent exports", where, m[1])
			continue
		}
		for _, l := range labelUsed.FindAllStringSubmatch(m[2], -1) {
			if !slices.Contains(def.Labels, l[1]) && !slices.Contains([]string{"job", "instance", "le"}, l[1]) {
				t.Errorf("%s use %s with the label %s, which it does not have", where, m[1], l[1])
			}
		}
	}
}

// checkDashboard checks what Grafana needs to load a dashboard, and each query.
func checkDashboard(t *testing.T, text string, defs map[string]prom.Definition) {
	t.Helper()
	type source struct{ Type, UID string }
	var dashboard struct {
		UID, Title    string
		SchemaVersion int
		Templating    struct {
			List []struct{ Name, Type string }
		}
		Panels []struct {
			ID          int
			Type, Title string
			Description string
			Datasource  *source
			GridPos     struct{ X, Y, W, H int }
			Targets     []struct {
				RefID, Expr string
				Datasource  source
			}
		}
	}
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil {
		t.Fatal(err)
	}
	if dashboard.UID == "" || dashboard.Title == "" || dashboard.SchemaVersion == 0 || len(dashboard.Templating.List) == 0 || dashboard.Templating.List[0].Type != "datasource" {
		t.Errorf("the dashboard lacks its name, its version, or the variable of its data source: %+v", dashboard.Templating)
	}
	taken, ids := map[[2]int]string{}, map[int]bool{}
	for _, p := range dashboard.Panels {
		if ids[p.ID] || p.ID == 0 {
			t.Errorf("panel %q has no id of its own", p.Title)
		}
		ids[p.ID] = true
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				if other := taken[[2]int{x, y}]; other != "" || x >= 24 {
					t.Fatalf("panel %q overlaps %q, or is outside the page", p.Title, other)
				}
				taken[[2]int{x, y}] = p.Title
			}
		}
		if p.Type == "row" {
			continue
		}
		if p.Title == "" || p.Description == "" || len(p.Targets) == 0 || p.Datasource == nil || p.Datasource.UID != "${datasource}" {
			t.Errorf("panel %q is incomplete", p.Title)
		}
		for _, q := range p.Targets {
			if q.RefID == "" || q.Datasource.UID != "${datasource}" || !strings.Contains(q.Expr, `job=~"$job"`) {
				t.Errorf("panel %q has the invalid query %+v", p.Title, q)
			}
			checkExpressions(t, "panel "+p.Title, q.Expr, defs)
		}
	}
}

// Requests are counted by route pattern, never by path. The wrapped handler can still flush, which event streams
// need.
func TestRequestsAreCountedByRoute(t *testing.T) {
	m := prom.NewMetrics()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/hosts/{host}", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTeapot)
		if err := http.NewResponseController(w).Flush(); err != nil {
			t.Error(err)
		}
		if _, ok := w.(http.Flusher); !ok {
			t.Error("events cannot be sent")
		}
	})
	h := countRequests(newRequestCounter(m), mux)
	for i := range 3 {
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "GET", fmt.Sprintf("/v1/hosts/%d", i), nil))
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "GET", fmt.Sprintf("/%d", i), nil))
	}
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
	for _, want := range []string{`haven_api_requests_total{code="418",route="GET /v1/hosts/{host}"} 3`, `haven_api_requests_total{code="404",route="none"} 3`} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("there is no %s", want)
		}
	}
}
