package api_test

import (
	"compress/gzip"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/pki"
)

// These tests run in virtual time, in which a route that sleeps stands for one that computes.

// asRoot is the caller on the local socket. Any other caller is named by the role of its token.
const asRoot = "root"

type tokensByRole struct{}

func (tokensByRole) Token(_ context.Context, hash api.TokenHash) (api.Token, error) {
	for _, role := range []pki.Role{pki.RoleOperator, pki.RoleAdmin} {
		if hash == api.HashToken(string(role)) {
			return api.Token{Name: "alice", Role: role}, nil
		}
	}
	return api.Token{Name: "bob", Role: pki.RoleViewer}, nil
}

// site is an API whose requests each come from an address of their own, and so never meet the rate limit.
type site struct {
	handler  http.Handler
	requests atomic.Int64
	// inFailover is what the API is told about the cluster.
	inFailover atomic.Bool
}

func newSite(metrics http.Handler, routes ...api.Route) *site {
	c := api.Config{
		Cluster: cluster, Routes: append(routes, api.WhoAmI()), Sessions: api.NewSessions(tokensByRole{}), Log: slog.New(slog.DiscardHandler),
	}
	if metrics != nil {
		c.ViewerHandlers = map[string]http.Handler{"GET /metrics": metrics}
	}
	s := &site{}
	c.InFailover = s.inFailover.Load
	s.handler = api.Handler(c)
	return s
}

// ask sends a request such as "GET /path". The last argument has the names and values of headers.
func (s *site) ask(ctx context.Context, who, request string, headers ...string) *httptest.ResponseRecorder {
	if who == asRoot {
		ctx = api.LocalContext(ctx, nil)
	}
	method, uri, _ := strings.Cut(request, " ")
	r := httptest.NewRequestWithContext(ctx, method, uri, http.NoBody)
	n := s.requests.Add(1) % 2048
	r.TLS, r.RemoteAddr = &tls.ConnectionState{}, fmt.Sprintf("192.0.%d.%d:1", n/256, n%256)
	r.Header.Set("Authorization", "Bearer "+who)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	return w
}

// start is like ask, but returns once the request waits. The result waits for the response.
func (s *site) start(ctx context.Context, who, request string, headers ...string) func() *httptest.ResponseRecorder {
	done := make(chan *httptest.ResponseRecorder, 1)
	go func() { done <- s.ask(ctx, who, request, headers...) }()
	synctest.Wait()
	return sync.OnceValue(func() *httptest.ResponseRecorder { return <-done })
}

func bodyOf(w *httptest.ResponseRecorder) string { return strings.TrimSpace(w.Body.String()) }

func route(pattern string, serve func(context.Context, *api.Call) any) api.Route {
	return api.Route{Pattern: pattern, Serve: func(ctx context.Context, c *api.Call) (any, error) { return serve(ctx, c), nil }}
}

// costly is a route that counts its answers, each of which takes the same time.
type costly struct {
	cost                       time.Duration
	answers, running, overlaps atomic.Int64
}

func (v *costly) serve(context.Context, *api.Call) any {
	if v.running.Add(1) > 1 {
		v.overlaps.Add(1)
	}
	defer v.running.Add(-1)
	n := v.answers.Add(1)
	time.Sleep(v.cost)
	return n
}

func TestReadersShareAnAnswerThatIsNewerThanTheirRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := &costly{cost: 20 * time.Millisecond}
		s := newSite(nil, route("GET /view", view.serve))
		first := s.start(t.Context(), "viewer", "GET /view")
		var later []func() *httptest.ResponseRecorder
		for i := range 200 {
			later = append(later, s.start(t.Context(), []string{"viewer", "operator", "admin"}[i%3], "GET /view"))
		}
		if got := bodyOf(first()); got != "1" {
			t.Errorf("the first reader got answer %s", got)
		}
		for i, answer := range later {
			if got := bodyOf(answer()); got != "2" {
				t.Fatalf("reader %d got answer %s, want the second, which began after its request", i, got)
			}
		}
		if got := bodyOf(s.ask(t.Context(), "viewer", "GET /view")); got != "3" {
			t.Errorf("a later reader got answer %s, want a new one", got)
		}
	})
}

func TestSharedAnswersDoNotLeakBetweenCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caller := func(_ context.Context, c *api.Call) any {
			time.Sleep(time.Millisecond)
			return string(c.Role) + c.By + c.Name + c.Remote + c.Credential.Token
		}
		perRole := route("GET /settings", caller)
		perRole.PerRole = true
		s := newSite(nil, perRole, route("GET /view", caller))
		var checks []func()
		for range 3 {
			for _, role := range []string{"admin", "viewer", "operator"} {
				settings, view := s.start(t.Context(), role, "GET /settings"), s.start(t.Context(), role, "GET /view")
				who := s.start(t.Context(), role, "GET /v1/whoami")
				checks = append(checks, func() {
					if bodyOf(settings()) != `"`+role+`"` || bodyOf(view()) != `"viewer"` || !strings.Contains(bodyOf(who()), role) {
						t.Errorf("the %s got %s, %s and %s", role, bodyOf(settings()), bodyOf(view()), bodyOf(who()))
					}
				})
			}
		}
		for _, check := range checks {
			check()
		}
	})
}

func TestAnAnswerIsCancelledOnlyWithItsLastReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cancelled atomic.Int64
		s := newSite(nil, route("GET /view", func(ctx context.Context, _ *api.Call) any {
			defer api.Pause(ctx)()
			select {
			case <-ctx.Done():
				cancelled.Add(1)
				return "cancelled"
			case <-time.After(time.Second):
				return "done"
			}
		}))
		for _, secondStays := range []bool{true, false} {
			earlier := s.start(t.Context(), "viewer", "GET /view")
			leaving, leave := context.WithCancel(t.Context())
			first := s.start(leaving, "viewer", "GET /view")
			ctx := leaving
			if secondStays {
				ctx = t.Context()
			}
			second := s.start(ctx, "viewer", "GET /view")
			time.Sleep(time.Second / 2)
			leave()
			earlier()
			first()
			if done := bodyOf(second()) == `"done"`; done != secondStays || (cancelled.Load() == 0) != secondStays {
				t.Errorf("second reader stays: %v; it got %s, and %d answers were cancelled", secondStays, bodyOf(second()), cancelled.Load())
			}
		}
	})
}

// flood has clients ask without a pause for a minute, and calls meanwhile every second. It returns the refusals.
func (s *site) flood(t *testing.T, clients int, request func(client int) string, meanwhile func()) (refused int64) {
	ctx, stop := context.WithCancel(t.Context())
	var refusals atomic.Int64
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			for ctx.Err() == nil {
				if w := s.ask(ctx, "viewer", request(i)); w.Code != http.StatusOK && ctx.Err() == nil {
					refusals.Add(1)
					if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" {
						t.Errorf("a refusal: %d %v", w.Code, w.Header())
					}
					time.Sleep(time.Second)
				}
			}
		})
	}
	time.AfterFunc(time.Minute, stop)
	for ctx.Err() == nil {
		time.Sleep(time.Second)
		meanwhile()
	}
	wg.Wait()
	return refusals.Load()
}

func TestAFloodOfReadsGetsAFifthOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view, status := &costly{cost: 100 * time.Millisecond}, &costly{}
		health, write := route("GET /healthz", status.serve), route("POST /arm", status.serve)
		health.Instant, write.Access = true, api.AccessOperator
		s := newSite(nil, route("GET /vms/{vm}", view.serve), route("GET /status", status.serve), health, write)
		refused := s.flood(t, 100, func(i int) string { return fmt.Sprint("GET /vms/", i) }, func() {
			for _, c := range []struct {
				who, request string
				ahead        int64 // how many answers of the flood may come first
			}{{"viewer", "GET /status", 2}, {asRoot, "GET /status", 0}, {"viewer", "GET /healthz", 0}, {"operator", "POST /arm", 0}} {
				synctest.Wait()
				before := view.answers.Load()
				w := s.ask(t.Context(), c.who, c.request)
				// The next answer of the flood may begin at the same moment.
				if ahead := view.answers.Load() - before; w.Code != http.StatusOK || ahead > c.ahead+min(c.ahead, 1) {
					t.Errorf("%s, %s: %d after %d other answers", c.who, c.request, w.Code, ahead)
				}
			}
		})
		const aFifth = 120
		if n := view.answers.Load(); n < aFifth-5 || n > aFifth+5 || view.overlaps.Load() > 0 || refused == 0 {
			t.Errorf("%d answers, want %d; %d overlapped, %d requests were refused", n, aFifth, view.overlaps.Load(), refused)
		}
	})
}

func TestACrowdOfReadersGivesWayToAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := &costly{cost: 20 * time.Millisecond}
		s := newSite(nil, route("GET /view", view.serve), route("GET /status", (&costly{}).serve))
		s.inFailover.Store(true)
		wantAtOnce := func(who string) {
			begun := time.Now()
			if w := s.ask(t.Context(), who, "GET /status"); w.Code != http.StatusOK || time.Since(begun) > 0 {
				t.Errorf("%s got %d after %s", who, w.Code, time.Since(begun))
			}
		}
		wantAtOnce("viewer") // It is alone.
		refused := s.flood(t, 100, func(int) string { return "GET /view" }, func() { wantAtOnce(asRoot) })
		const oneInTwoSeconds = 30
		if n := view.answers.Load(); n > oneInTwoSeconds+2 || refused > 0 {
			t.Errorf("%d answers, want %d; %d requests were refused", n, oneInTwoSeconds, refused)
		}
	})
}

func TestACheapReadDoesNotWaitForAFloodsPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view, audit := &costly{cost: 100 * time.Millisecond}, &costly{cost: time.Millisecond}
		s := newSite(nil, route("GET /vms/{vm}", view.serve), route("GET /audit", audit.serve))
		s.flood(t, 5, func(i int) string { return fmt.Sprint("GET /vms/", i) }, func() {
			begun := time.Now()
			s.ask(t.Context(), "viewer", "GET /audit")
			if waited := time.Since(begun) - audit.cost; waited > 2*view.cost {
				t.Errorf("it waited %s, which is longer than two other answers take", waited)
			}
		})
	})
}

func TestManyDashboardsCauseFewCallsToTheMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := &costly{cost: 20 * time.Millisecond}
		master := newSite(nil, route("GET /view", view.serve))
		follower := newSite(nil, route("GET /view", func(ctx context.Context, c *api.Call) any {
			defer api.Pause(ctx)()
			return json.RawMessage(bodyOf(master.ask(ctx, "viewer", "GET "+c.URI())))
		}))
		refused := follower.flood(t, 50, func(int) string { return "GET /view" }, func() {})
		// Each 250 ms there is a call for the first reader to return, and one for all that came during that call.
		calls, reads := master.requests.Load(), follower.requests.Load()
		if calls > 2*4*60 || reads < 10*calls || refused > 0 {
			t.Errorf("%d reads caused %d calls in a minute, and %d were refused", reads, calls, refused)
		}
	})
}

func TestALoneReaderNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := &costly{cost: 100 * time.Millisecond}
		s, begun := newSite(nil, route("GET /view", view.serve)), time.Now()
		for range 100 {
			s.ask(t.Context(), "viewer", "GET /view")
		}
		if waited := time.Since(begun) - 100*view.cost; waited != 0 {
			t.Errorf("it waited %s", waited)
		}
	})
}

func TestReadsThatWaitOrHangDoNotStopOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		var waiting atomic.Int64
		status := route("GET /status", func(ctx context.Context, c *api.Call) any {
			if c.Query("check") != "" {
				defer api.Pause(ctx)()
				waiting.Add(1)
				<-release
			}
			return "ok"
		})
		status.Query = []api.Param{{Name: "check"}}
		s := newSite(nil, status, route("GET /hangs", func(context.Context, *api.Call) any { <-release; return "" }))
		defer close(release)
		for i := range 1024 {
			go s.ask(t.Context(), "viewer", fmt.Sprint("GET /status?check=", i))
		}
		synctest.Wait()
		begun := time.Now()
		plain, tooMany := s.ask(t.Context(), "viewer", "GET /status"), s.ask(t.Context(), "viewer", "GET /status?check=more")
		if plain.Code != http.StatusOK || tooMany.Code != http.StatusServiceUnavailable || time.Since(begun) != 0 || waiting.Load() != 40 {
			t.Errorf("beside %d waiting reads: %d and %d after %s", waiting.Load(), plain.Code, tooMany.Code, time.Since(begun))
		}
		s.start(t.Context(), "viewer", "GET /hangs")
		if w := s.ask(t.Context(), "viewer", "GET /status"); w.Code != http.StatusOK {
			t.Errorf("beside a read that hangs: %d %s", w.Code, bodyOf(w))
		}
	})
}

func TestAPanicLeavesNoReaderWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := &costly{cost: time.Millisecond}
		s := newSite(nil, route("GET /view", func(ctx context.Context, c *api.Call) any {
			n := view.serve(ctx, c)
			if n == int64(2) {
				panic(http.ErrAbortHandler)
			}
			return n
		}))
		s.start(t.Context(), "viewer", "GET /view")
		go func() {
			defer func() { _ = recover() }() // as the HTTP server does
			s.ask(t.Context(), "viewer", "GET /view")
		}()
		synctest.Wait()
		joined := s.ask(t.Context(), "viewer", "GET /view")
		if next := s.ask(t.Context(), "viewer", "GET /view"); joined.Code != http.StatusInternalServerError || bodyOf(next) != "3" {
			t.Errorf("the reader that had joined got %d, and the next one %s", joined.Code, bodyOf(next))
		}
	})
}

func TestEachReaderGetsASharedAnswerInItsOwnForm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := strings.Repeat("vm ", 10000)
		s := newSite(nil, route("GET /view", func(context.Context, *api.Call) any {
			time.Sleep(time.Millisecond)
			return text
		}))
		tag := s.ask(t.Context(), "viewer", "GET /view").Header().Get("ETag")
		alone := s.start(t.Context(), "viewer", "GET /view", "Accept-Encoding", "gzip")
		knows := s.start(t.Context(), "viewer", "GET /view", "If-None-Match", tag)
		plain := s.start(t.Context(), "viewer", "GET /view", "Accept-Encoding", "gzip;q=0")
		browser := s.start(t.Context(), "viewer", "GET /view", "Accept-Encoding", "br, gzip")
		want := `"` + text + `"`
		if bodyOf(alone()) != want || bodyOf(plain()) != want || knows().Code != http.StatusNotModified || knows().Body.Len() > 0 {
			t.Errorf("alone: %d bytes, plain: %d bytes, with the ETag: %d", alone().Body.Len(), plain().Body.Len(), knows().Code)
		}
		if size := browser().Body.Len(); size > len(text)/10 || browser().Header().Get("Content-Encoding") != "gzip" {
			t.Fatalf("the browser got %d bytes with %v", size, browser().Header())
		}
		unpacked, err := gzip.NewReader(browser().Body)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(unpacked); err != nil || string(got) != want+"\n" {
			t.Errorf("the browser unpacked %d bytes: %v", len(got), err)
		}
	})
}

func TestScrapersShareMetricsOfTheSameFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scrapes := &costly{cost: time.Millisecond}
		s := newSite(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			scrapes.serve(r.Context(), nil)
			w.Header().Set("Content-Type", r.Header.Get("Accept"))
		}))
		formats := []string{"text/plain", "application/openmetrics-text"}
		var answers []func() *httptest.ResponseRecorder
		for i := range 20 {
			answers = append(answers, s.start(t.Context(), "viewer", "GET /metrics", "Accept", formats[i%2]))
		}
		for i, answer := range answers {
			if got := answer().Header().Get("Content-Type"); got != formats[i%2] || answer().Code != http.StatusOK {
				t.Errorf("scraper %d got %d %s", i, answer().Code, got)
			}
		}
		if n := scrapes.answers.Load(); n != 3 {
			t.Errorf("%d scrapes, want the first and one for each format", n)
		}
	})
}
