package api

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/coalesce"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// readSpacing is how long readers gather for the next answer, from the beginning of one that they have missed.
	readSpacing = 250 * time.Millisecond
	// failoverSpacing is how long a crowd of readers gathers for each answer while VMs restart, so that the restarts
	// get the CPU. Together with maxQueueWait, it is less than the 8 s after which the dashboard gives up.
	failoverSpacing = 2 * time.Second
	// minCrowd is how many reads must be waiting at once for that.
	minCrowd = 8
	// minCompressed is the size from which an answer for several readers is also kept compressed.
	minCompressed = 8 << 10
)

// readers is a class of readers. Those who ask the same question at the same time share one answer, and all
// share one quota. Nothing but reads waits for either.
type readers struct {
	answers coalesce.Group[question, *recordedAnswer]
	quota   *quota
	// inFailover is Config.InFailover, or nil for readers that do not give way to a failover.
	inFailover func() bool
}

func newReaders(inFailover func() bool) *readers {
	rd := &readers{quota: newQuota(), inFailover: inFailover}
	rd.answers.Spacing = readSpacing
	return rd
}

// question has everything about a request on which a shared answer may depend.
type question struct {
	lane laneID
	uri  string
	role pki.Role // viewer, unless the route is PerRole
	// These headers are set only for plain handlers, which choose their own format.
	accept, acceptEncoding string
}

// isShared reports whether the route's answers are shared between readers, and limited by their quota.
func (r Route) isShared() bool { return r.Access == AccessViewer && r.hasETag() && !r.Instant }

// paramsIn returns the names of the route's parameters that a query has.
func (r Route) paramsIn(query url.Values) string {
	var names []string
	for _, p := range r.Query {
		if query.Has(p.Name) {
			names = append(names, p.Name)
		}
	}
	return strings.Join(names, "&")
}

// shareRoute serves a read. The route does not learn who asks, so it cannot give one reader what is meant for another.
func (s *server) shareRoute(w http.ResponseWriter, r *http.Request, route Route, c *Call) {
	q := question{
		lane: laneID{pattern: route.Pattern, params: route.paramsIn(r.URL.Query()), forwarded: c.From != ""},
		uri:  r.URL.RequestURI(),
		role: pki.RoleViewer,
	}
	if route.PerRole {
		q.role = c.Role
	}
	s.share(w, r, q, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.answer(w, r, route, &Call{From: c.From, Role: q.role, At: time.Now(), req: r, responseHeader: w.Header(), paged: c.paged})
	}))
}

// shareHandler serves a read of a plain handler.
func (s *server) shareHandler(w http.ResponseWriter, r *http.Request, h http.Handler) {
	s.share(w, r, question{
		lane:           laneID{pattern: r.Pattern},
		uri:            r.URL.RequestURI(),
		accept:         r.Header.Get("Accept"),
		acceptEncoding: r.Header.Get("Accept-Encoding"),
	}, h)
}

// share sends an answer of h whose computation began after the request arrived.
func (s *server) share(w http.ResponseWriter, r *http.Request, q question, h http.Handler) {
	class := s.remoteReaders
	if isLocal(r) {
		class = s.localReaders
	}
	answer, err := class.answer(r, q, h)
	if err != nil {
		s.writeError(w, r, err)
		return
	}
	if err := answer.send(w, r); err != nil {
		s.log.Debug("answer could not be sent", "path", r.URL.Path, "error", err)
	}
}

func (rd *readers) answer(r *http.Request, q question, h http.Handler) (*recordedAnswer, error) {
	l := rd.quota.enter(q.lane)
	if l == nil {
		return nil, errBusy()
	}
	defer rd.quota.leave(l)
	return rd.answers.Do(r.Context(), q, func(ctx context.Context, begin func() int) (*recordedAnswer, error) {
		if rd.givesWay(q) && !sleep.For(ctx, failoverSpacing) {
			return nil, errBusy()
		}
		answer := &recordedAnswer{head: http.Header{}}
		answered := rd.quota.run(ctx, l, func(ctx context.Context) {
			readers := begin()
			h.ServeHTTP(answer, q.request(ctx, r))
			if readers > 1 {
				answer.compress()
			}
		})
		if !answered {
			return nil, errBusy()
		}
		return answer, nil
	})
}

// givesWay reports whether an answer should wait for a failover. A forwarded read has waited on its first agent.
func (rd *readers) givesWay(q question) bool {
	return rd.inFailover != nil && !q.lane.forwarded && rd.quota.waiting() >= minCrowd && rd.inFailover()
}

// request returns a copy of a reader's request without what is particular to that reader.
func (q question) request(ctx context.Context, r *http.Request) *http.Request {
	common := r.WithContext(ctx)
	common.Method = http.MethodGet
	common.Header = http.Header{"Accept": {q.accept}, "Accept-Encoding": {q.acceptEncoding}}
	return common
}

// recordedAnswer is a response writer that keeps the response. Once that is complete, it is immutable.
type recordedAnswer struct {
	head       http.Header
	status     int
	body       []byte
	compressed []byte // body in the gzip format, or nil
}

func (a *recordedAnswer) Header() http.Header    { return a.head }
func (a *recordedAnswer) WriteHeader(status int) { a.status = status }

func (a *recordedAnswer) Write(b []byte) (int, error) {
	a.body = append(a.body, b...)
	return len(b), nil
}

// compress makes a large answer cheaper to send, which is the only work that each of its readers causes.
func (a *recordedAnswer) compress() {
	if len(a.body) < minCompressed || a.head.Get("Content-Encoding") != "" {
		return
	}
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // The level is valid, and writes to a buffer cannot fail.
	_, _ = w.Write(a.body)
	_ = w.Close()
	a.compressed = b.Bytes()
}

func (a *recordedAnswer) send(w http.ResponseWriter, r *http.Request) error {
	maps.Copy(w.Header(), a.head.Clone())
	if tag := a.head.Get("ETag"); tag != "" && hasAnswer(r, tag) {
		w.Header().Del("Content-Type")
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	body := a.body
	if a.compressed != nil && acceptsGzip(r) {
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Set("Vary", "Accept-Encoding")
		body = a.compressed
	}
	w.WriteHeader(cmp.Or(a.status, http.StatusOK))
	_, err := w.Write(body)
	return err
}

// acceptsGzip reports whether a request names gzip without a weight, as browsers and HTTP libraries do.
func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" {
			return true
		}
	}
	return false
}
