package agent

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/detect/isolation"
	"github.com/haven-ha/haven/internal/client"
)

// fakeGateway answers pings with the value that the test sets.
type fakeGateway struct {
	answer atomic.Pointer[haven.Tri]
	pings  atomic.Int64
}

func (g *fakeGateway) Ping(context.Context, netip.Addr) (haven.Tri, string) {
	g.pings.Add(1)
	return *g.answer.Load(), "set by the test"
}

func (g *fakeGateway) Gateways() ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
}

// awaitIsolationState waits until the agent's self-check has the given state.
func awaitIsolationState(t *testing.T, a *Agent, want isolation.State) client.Status {
	t.Helper()
	for range 3000 {
		if v := a.detect.SelfCheck.Self.Load(); v != nil && v.State == want {
			return a.views.Status()
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatalf("the self-check is %+v, want %s", a.detect.SelfCheck.Self.Load(), want)
	return client.Status{}
}

// P4: an agent that reaches no other host pings its gateway before it reports itself isolated in its heartbeat and
// local status. It withdraws that when the gateway answers.
func TestAgentReportsIsolationUntilGatewayAnswers(t *testing.T) {
	d := newDepsWithHosts(t, 70, 2)
	g := new(fakeGateway)
	no, yes := haven.No, haven.Yes
	g.answer.Store(&no)
	d.Echo = g
	a := run(t, d)
	st := awaitIsolationState(t, a, isolation.Isolated)
	if text := st.Summaries[0].Happened; !a.buildHeartbeat().Isolated || st.Healthy || !strings.Contains(text, "as isolated") || !strings.Contains(text, "192.0.2.1") {
		t.Errorf("heartbeat says isolated: %t; status: %s", a.buildHeartbeat().Isolated, text)
	}
	if l := st.Local; l.Majority != haven.No || l.Reached != 1 || l.Hosts != 2 {
		t.Errorf("it reaches %d of %d, majority %s", l.Reached, l.Hosts, l.Majority)
	}
	g.answer.Store(&yes)
	st = awaitIsolationState(t, a, isolation.Partitioned)
	if a.buildHeartbeat().Isolated || strings.Contains(st.Summaries[0].Happened, "isolated") || !strings.Contains(st.Sentence, "cannot reach a master") {
		t.Errorf("heartbeat says isolated: %t; status: %s", a.buildHeartbeat().Isolated, st.Sentence)
	}

	// One host of three may be the only survivor, so it reports the lost quorum. One of five does not.
	for hosts, want := range map[int]bool{3: true, 5: false} {
		w := &detect.SelfWatch{Check: a.detect.SelfCheck, ClusterExists: true}
		v := detect.SelfView{State: isolation.Partitioned, Reached: 1, Hosts: hosts}
		now := time.Now()
		w.CheckQuorum(now, &v, detect.Reach{})
		w.CheckQuorum(now.Add(detect.QuorumLossDelay), &v, detect.Reach{})
		if v.NoQuorumSince.IsZero() == want {
			t.Errorf("one of %d hosts: no quorum since %s", hosts, v.NoQuorumSince)
		}
	}
}

// P5: an agent that reaches no other host and cannot ping counts as isolated, and the status says why.
func TestAgentThatCannotPingCountsAsIsolated(t *testing.T) {
	a := run(t, newDepsWithHosts(t, 71, 2))
	if st := awaitIsolationState(t, a, isolation.Isolated); !strings.Contains(st.Summaries[0].Happened, "cannot send pings") {
		t.Errorf("status: %s", st.Sentence)
	}
}

func TestSingleHostIsNeverIsolated(t *testing.T) {
	d := newDepsWithHosts(t, 72, 1)
	g := new(fakeGateway)
	no := haven.No
	g.answer.Store(&no)
	d.Echo = g
	a := run(t, d)
	awaitIsolationState(t, a, isolation.Connected)
	if a.buildHeartbeat().Isolated || g.pings.Load() != 0 {
		t.Errorf("isolated: %t after %d pings", a.buildHeartbeat().Isolated, g.pings.Load())
	}
}
