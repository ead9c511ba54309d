package minicluster_test

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// answered returns how many requests for a route an agent has answered with 200, according to its metrics.
func answered(t *testing.T, rt http.RoundTripper, host haven.HostID, route string) int {
	t.Helper()
	req := must.Value(http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+string(host)+"/metrics", nil))(t)
	resp := must.Value(rt.RoundTrip(req))(t)
	defer resp.Body.Close()
	series := regexp.MustCompile(fmt.Sprintf(`haven_api_requests_total\{code="200",route=%q\} (\d+)`, route))
	found := series.FindSubmatch(must.Value(io.ReadAll(resp.Body))(t))
	if found == nil {
		t.Fatalf("%s has not counted %s", host, route)
	}
	return must.Value(strconv.Atoi(string(found[1])))(t)
}

// An agent without a vote must ask the master for both the token and the answer.
func TestReadersOfAFollowerShareItsCallsAndSeeTheirChanges(t *testing.T) {
	const readers, rounds = 100, 4
	c := crowd{startWith(t, 6, func(o *minicluster.Options) { o.Childless = true }), t}
	master := c.await("five voters", func(m *agent.Agent) bool { return c.whole(m) && len(c.withoutVote()) == 1 }).ID
	follower := c.withoutVote()[0].ID
	admin := must.Value(c.Client())(t)
	must.Retry(t, time.Minute, 50*time.Millisecond, "the follower to know the master", func() error {
		return admin.Get(t.Context(), follower, "/readyz", nil)
	})
	var token client.NewToken
	must.NoError(t, admin.Post(t.Context(), master, client.PathTokens, client.TokenAct{Name: "wall", Role: "viewer"}, &token))
	rt := tokenTransport(t, c.Cluster, token.Secret)
	viewer := client.New(rt)
	must.NoError(t, viewer.Get(t.Context(), follower, "/v1/status", nil)) // All readers use this connection.
	for round := range rounds {
		armed, action := round%2 == 1, []string{"/v1/disarm", "/v1/arm"}[round%2]
		must.NoError(t, admin.Post(t.Context(), follower, action, client.Act{Reason: "test"}, nil))
		var reading sync.WaitGroup
		for range readers {
			reading.Go(func() {
				var st client.Status
				if err := viewer.Get(t.Context(), follower, "/v1/status", &st); err != nil || st.Armed != armed || st.Stale {
					t.Errorf("after %s: armed %v, stale %v, error %v", action, st.Armed, st.Stale, err)
				}
			})
		}
		reading.Wait()
	}
	for _, route := range []string{"GET /v1/status", "POST " + peer.PathTokenLookup} {
		calls := answered(t, rt, master, route)
		t.Logf("%d reads caused %d calls of %s", readers*rounds, calls, route)
		if calls > readers*rounds/2 {
			t.Errorf("the follower did not share its calls of %s", route)
		}
	}
}
