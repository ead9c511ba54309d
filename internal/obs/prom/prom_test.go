package prom

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func scrape(t *testing.T, m *Metrics) string {
	t.Helper()
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if rec.Code != http.StatusOK {
		t.Fatalf("status %d: %s", rec.Code, rec.Body)
	}
	return rec.Body.String()
}

func TestMetrics(t *testing.T) {
	m := NewMetrics()
	m.Counter("beats_total", "Beats written.").Add(2)
	m.Counter("idle_total", "Never counted.")
	drops := m.Counter("drops_total", "Drops.", "kind")
	drops.Inc("packet")
	drops.Inc("bad\xff")
	drops.Inc("too", "many")
	drops.Add(-1, "packet")
	g := m.Gauge("members", "Members.", "state")
	g.Set(3, "alive")
	g.Add(-1, "alive")
	m.Histogram("step_seconds", "Steps.", []float64{0.1, 1}, "kind").Observe(0.5, "x")
	m.GaugeFunc("score", "Score.", func() float64 { return 7 })
	got := scrape(t, m)
	for _, want := range []string{
		"haven_beats_total 2\n", "haven_idle_total 0\n", `haven_drops_total{kind="packet"} 1` + "\n", `haven_drops_total{kind="bad?"} 1`,
		`haven_members{state="alive"} 2` + "\n", `haven_step_seconds_bucket{kind="x",le="1"} 1` + "\n",
		"haven_score 7\n", "go_goroutines ", "process_open_fds ",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("scrape lacks %q", want)
		}
	}
}

func TestMetricsOfOneAgentAreItsOwn(t *testing.T) {
	a, b := NewMetrics(), NewMetrics()
	a.Counter("x_total", "X.").Inc()
	b.Counter("x_total", "X.")
	if !strings.Contains(scrape(t, b), "haven_x_total 0\n") {
		t.Error("agents share a registry")
	}
}

func TestNilMetrics(t *testing.T) {
	var m *Metrics
	m.Counter("x_total", "X.").Inc()
	m.Gauge("x", "X.").Set(1)
	m.Histogram("x_seconds", "X.", nil).Observe(1)
	m.GaugeFunc("y", "Y.", func() float64 { return 1 })
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if rec.Code != http.StatusNotFound {
		t.Errorf("status %d", rec.Code)
	}
}

func TestMetricNames(t *testing.T) {
	tests := []struct {
		name string
		make func(*Metrics)
	}{
		{"prefix twice", func(m *Metrics) { m.Gauge("haven_x", "X.") }},
		{"counter without ending", func(m *Metrics) { m.Counter("x", "X.") }},
		{"histogram without unit", func(m *Metrics) { m.Histogram("x", "X.", nil) }},
		{"camel case", func(m *Metrics) { m.Gauge("camelCase", "X.") }},
		{"no help", func(m *Metrics) { m.Gauge("x", "") }},
		{"bad label", func(m *Metrics) { m.Gauge("x", "X.", "a-b") }},
		{"twice", func(m *Metrics) { m.Gauge("x", "X."); m.Gauge("x", "X.") }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("accepted")
				}
			}()
			tt.make(NewMetrics())
		})
	}
}
