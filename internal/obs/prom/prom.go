// Package prom creates and serves counters, gauges and histograms with the prefix haven_. It is the
// only importer of the Prometheus client, so programs without metrics do not link it.
package prom

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Metrics is one agent's registry of metrics. Every name starts with "haven_";
// the constructors take it without that prefix. A wrong or repeated name is a
// mistake in the program and panics at start; nothing panics after that.
//
// Label values must come from a set that the configuration bounds (hosts,
// stores, kinds), never from the network: each new value is kept for ever.
//
// The methods of a nil *Metrics return working instruments that nobody reads,
// for tests and for parts that were given no registry.
type Metrics struct {
	reg *prometheus.Registry

	mu   sync.Mutex
	defs []Definition
}

// Definition describes a registered metric, even one that has no series yet.
type Definition struct {
	Name   string // with the prefix
	Kind   string // counter, gauge or histogram
	Labels []string
	Help   string
}

// Definitions returns Haven's own metrics, sorted by name.
func (m *Metrics) Definitions() []Definition {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(slices.Values(m.defs), func(a, b Definition) int { return strings.Compare(a.Name, b.Name) })
}

// NewMetrics returns a registry that already has the Go runtime's and the
// process's own metrics.
func NewMetrics() *Metrics {
	reg := prometheus.NewRegistry()
	reg.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return &Metrics{reg: reg}
}

// Handler serves the metrics in the Prometheus text formats. At most four
// requests are answered at once, each within ten seconds. A collector that
// fails hides its own series only.
func (m *Metrics) Handler() http.Handler {
	if m == nil {
		return http.NotFoundHandler()
	}
	return promhttp.HandlerFor(m.reg, promhttp.HandlerOpts{
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: 4,
		Timeout:             10 * time.Second,
	})
}

var (
	metricName = regexp.MustCompile(`^[a-z][a-z0-9]*(_[a-z0-9]+)*$`)
	labelName  = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)
)

func fullName(name, help string, labels []string, suffixes ...string) string {
	if !metricName.MatchString(name) || strings.HasPrefix(name, "haven_") {
		panic(fmt.Sprintf("prom: metric name %q: want snake_case without the prefix haven_", name))
	}
	if help == "" {
		panic(fmt.Sprintf("prom: metric %q has no help text", name))
	}
	for _, l := range labels {
		if !labelName.MatchString(l) {
			panic(fmt.Sprintf("prom: metric %q: label %q is not snake_case", name, l))
		}
	}
	if len(suffixes) == 0 {
		return "haven_" + name
	}
	for _, s := range suffixes {
		if strings.HasSuffix(name, s) {
			return "haven_" + name
		}
	}
	panic(fmt.Sprintf("prom: metric name %q: want one of the endings %v", name, suffixes))
}

func (m *Metrics) register(c prometheus.Collector, d Definition) {
	if m == nil {
		return
	}
	m.reg.MustRegister(c)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.defs = append(m.defs, d)
}

// Counter is a number that only grows.
type Counter struct{ vec *prometheus.CounterVec }

// Counter makes a counter. Its name ends in "_total".
func (m *Metrics) Counter(name, help string, labels ...string) *Counter {
	opts := prometheus.CounterOpts{Name: fullName(name, help, labels, "_total"), Help: help}
	c := &Counter{vec: prometheus.NewCounterVec(opts, labels)}
	if len(labels) == 0 {
		c.vec.WithLabelValues() // A counter that is still zero is shown.
	}
	m.register(c.vec, Definition{opts.Name, "counter", labels, help})
	return c
}

// Inc adds one to the series with the given label values.
func (c *Counter) Inc(labelValues ...string) { c.Add(1, labelValues...) }

// Add adds v, which is not negative. A negative v, or a wrong number of label
// values, is ignored.
func (c *Counter) Add(v float64, labelValues ...string) {
	if s, err := c.vec.GetMetricWithLabelValues(toValidUTF8(labelValues)...); err == nil && v >= 0 {
		s.Add(v)
	}
}

// Gauge is a number that goes up and down.
type Gauge struct{ vec *prometheus.GaugeVec }

// Gauge makes a gauge. Its name ends in its unit, or in nothing if it counts
// things.
func (m *Metrics) Gauge(name, help string, labels ...string) *Gauge {
	opts := prometheus.GaugeOpts{Name: fullName(name, help, labels), Help: help}
	g := &Gauge{vec: prometheus.NewGaugeVec(opts, labels)}
	m.register(g.vec, Definition{opts.Name, "gauge", labels, help})
	return g
}

// Set sets the series with the given label values.
func (g *Gauge) Set(v float64, labelValues ...string) {
	if s, err := g.vec.GetMetricWithLabelValues(toValidUTF8(labelValues)...); err == nil {
		s.Set(v)
	}
}

// Add adds v, which may be negative.
func (g *Gauge) Add(v float64, labelValues ...string) {
	if s, err := g.vec.GetMetricWithLabelValues(toValidUTF8(labelValues)...); err == nil {
		s.Add(v)
	}
}

// GaugeFunc makes a gauge that is read when it is scraped. The function must
// not block.
func (m *Metrics) GaugeFunc(name, help string, read func() float64) {
	full := fullName(name, help, nil)
	m.register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: full, Help: help}, read), Definition{full, "gauge", nil, help})
}

// GaugesFunc makes a gauge with labels that is read when it is scraped: the
// function emits each series. It must not block.
func (m *Metrics) GaugesFunc(name, help string, labels []string, read func(emit func(v float64, labelValues ...string))) {
	full := fullName(name, help, labels)
	m.register(gauges{prometheus.NewDesc(full, help, labels, nil), read}, Definition{full, "gauge", labels, help})
}

type gauges struct {
	desc *prometheus.Desc
	read func(emit func(v float64, labelValues ...string))
}

func (g gauges) Describe(to chan<- *prometheus.Desc) { to <- g.desc }

func (g gauges) Collect(to chan<- prometheus.Metric) {
	g.read(func(v float64, labelValues ...string) {
		if s, err := prometheus.NewConstMetric(g.desc, prometheus.GaugeValue, v, toValidUTF8(labelValues)...); err == nil {
			to <- s
		}
	})
}

// Histogram counts values by size.
type Histogram struct{ vec *prometheus.HistogramVec }

// Histogram makes a histogram with the given upper bounds, ascending. Its name
// ends in its unit, "_seconds" or "_bytes".
func (m *Metrics) Histogram(name, help string, bounds []float64, labels ...string) *Histogram {
	opts := prometheus.HistogramOpts{
		Name: fullName(name, help, labels, "_seconds", "_bytes"), Help: help, Buckets: bounds,
	}
	h := &Histogram{vec: prometheus.NewHistogramVec(opts, labels)}
	m.register(h.vec, Definition{opts.Name, "histogram", labels, help})
	return h
}

// Observe counts one value, in the unit of the name.
func (h *Histogram) Observe(v float64, labelValues ...string) {
	if s, err := h.vec.GetMetricWithLabelValues(toValidUTF8(labelValues)...); err == nil {
		s.Observe(v)
	}
}

// toValidUTF8 replaces invalid UTF-8 in label values, which would fail the whole scrape.
func toValidUTF8(values []string) []string {
	for i, v := range values {
		if fixed := strings.ToValidUTF8(v, "?"); fixed != v {
			values = append([]string(nil), values...)
			values[i] = fixed
		}
	}
	return values
}
