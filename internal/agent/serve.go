package agent

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/web"
)

func (a *Agent) serve(ctx context.Context) error {
	page := web.Handler()
	h := counting(a.requests, api.Handler(api.Config{
		Cluster: a.cfg.Cluster, Routes: a.operator.API.Routes(), Sessions: a.operator.API.Sessions, Log: a.log, Refusals: a.refusals,
		Guarded: map[string]http.Handler{"GET /metrics": a.d.Metrics.Handler()},
		Open:    map[string]http.Handler{"GET /{$}": page, "GET /web/": page},
	}))
	if a.d.Local != nil {
		a.owned.Go(func() {
			if err := api.Serve(ctx, a.d.Local, h, true, a.log); err != nil && ctx.Err() == nil {
				a.fail(fmt.Errorf("local socket: %w", err))
			}
		})
	}
	return api.Serve(ctx, a.mux.HTTP(), h, false, a.log)
}

// counting counts what a handler answers. Routes come from the program; whatever was
// asked for and is none is one label.
func counting(requests *prom.Counter, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		heard := &statusWriter{ResponseWriter: w, code: http.StatusOK}
		next.ServeHTTP(heard, r)
		route := r.Pattern
		if route == "" {
			route = "none"
		}
		requests.Inc(route, strconv.Itoa(heard.code))
	})
}

// statusWriter remembers the status code. What else the writer can do is found by
// http.ResponseController.
type statusWriter struct {
	http.ResponseWriter
	code int
}

func (w *statusWriter) WriteHeader(code int) {
	if code >= http.StatusOK {
		w.code = code
	}
	w.ResponseWriter.WriteHeader(code)
}

// Flush is for handlers that send events, and FlushError for those that want to know
// whether somebody still takes them.
func (w *statusWriter) Flush() { _ = w.FlushError() }

func (w *statusWriter) FlushError() error {
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func newRequestCounter(m *prom.Metrics) *prom.Counter {
	return m.Counter("api_requests_total", "Requests that the API answered, by route and status code.", "route", "code")
}
