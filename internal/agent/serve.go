package agent

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/web"
)

// serve serves the API, the metrics and the dashboard on the API port and the local socket.
func (a *Agent) serve(ctx context.Context) error {
	page := web.Handler()
	h := countRequests(a.requests, api.Handler(api.Config{
		Cluster: a.cfg.Current().Cluster, Routes: a.operator.API.Routes(), Sessions: a.operator.API.Sessions, Log: a.log, Refusals: a.refusals,
		Revoked:        a.d.Credentials.CheckRevoked,
		InFailover:     a.inFailover,
		ViewerHandlers: map[string]http.Handler{"GET /metrics": a.d.Metrics.Handler()},
		Open:           map[string]http.Handler{"GET /{$}": page, "GET /web/": page},
	}))
	if a.d.Local != nil {
		a.taskGoroutines.Go(func() {
			if err := api.Serve(ctx, a.d.Local, h, true, a.log); err != nil && ctx.Err() == nil {
				a.fail(fmt.Errorf("local socket: %w", err))
			}
		})
	}
	return api.Serve(ctx, a.mux.HTTP(), h, false, a.log)
}

// countRequests counts a handler's responses by route and status. All unknown paths share one label, so
// that clients cannot add series.
func countRequests(requests *prom.Counter, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		recorded := &statusWriter{ResponseWriter: w, code: http.StatusOK}
		next.ServeHTTP(recorded, r)
		route := r.Pattern
		if route == "" {
			route = "none"
		}
		requests.Inc(route, strconv.Itoa(recorded.code))
	})
}

// statusWriter records the status code. http.ResponseController reaches the writer's other methods
// through Unwrap.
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

// Flush lets handlers stream events. FlushError also tells them whether the client is still there.
func (w *statusWriter) Flush() { _ = w.FlushError() }

func (w *statusWriter) FlushError() error {
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func newRequestCounter(m *prom.Metrics) *prom.Counter {
	return m.Counter("api_requests_total", "Requests that the API answered, by route and status code.", "route", "code")
}

// inFailover reports whether a host was proved to be off so recently that its VMs may still be starting. It is false
// on a host that has no copy of the ledger.
func (a *Agent) inFailover() (found bool) {
	const startsTake = 30 * time.Second
	justProved := func(in *ledger.Incident) bool {
		return in.Proof != nil && time.Since(in.Proof.At).Abs() < startsTake
	}
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		found = slices.ContainsFunc(s.OpenIncidents(), justProved)
	})
	return found
}
