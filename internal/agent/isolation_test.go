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

// gateway is a network that answers pings as it is told to.
type gateway struct {
	says  atomic.Pointer[haven.Tri]
	asked atomic.Int64
}

func (g *gateway) Ping(context.Context, netip.Addr) (haven.Tri, string) {
	g.asked.Add(1)
	return *g.says.Load(), "as told"
}

func (g *gateway) Gateways() ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
}

// until waits until an agent that sees nobody is in a state.
func until(t *testing.T, a *Agent, want isolation.State) client.Status {
	t.Helper()
	for range 3000 {
		if v := a.detect.SelfCheck.Self.Load(); v != nil && v.State == want {
			return a.views.Status()
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatalf("it is %+v, want %s", a.detect.SelfCheck.Self.Load(), want)
	return client.Status{}
}

// TestAgentKnowsThatItIsIsolated (P4): an agent that sees nobody asks its gateway
// before it calls itself isolated, in its beat and to whoever asks on this host;
// and takes it back when the gateway answers.
func TestAgentKnowsThatItIsIsolated(t *testing.T) {
	d := partsWith(t, 70, 2)
	g := new(gateway)
	no, yes := haven.No, haven.Yes
	g.says.Store(&no)
	d.Echo = g
	a := run(t, d)
	st := until(t, a, isolation.Isolated)
	if text := st.Summaries[0].Happened; !a.buildHeartbeat().Isolated || st.Healthy || !strings.Contains(text, "as isolated") || !strings.Contains(text, "192.0.2.1") {
		t.Errorf("beat says isolated: %t; status: %s", a.buildHeartbeat().Isolated, text)
	}
	if l := st.Local; l.Majority != haven.No || l.Reached != 1 || l.Hosts != 2 {
		t.Errorf("it reaches %d of %d, majority %s", l.Reached, l.Hosts, l.Majority)
	}
	g.says.Store(&yes)
	st = until(t, a, isolation.Partitioned)
	if a.buildHeartbeat().Isolated || strings.Contains(st.Summaries[0].Happened, "isolated") || !strings.Contains(st.Sentence, "cannot reach a master") {
		t.Errorf("beat says isolated: %t; status: %s", a.buildHeartbeat().Isolated, st.Sentence)
	}

	// The last of three may well be the only one that is left. Of many it is not.
	for hosts, want := range map[int]bool{3: true, 5: false} {
		w := &detect.SelfWatch{Check: a.detect.SelfCheck, ClusterExists: true}
		v := detect.SelfView{Output: isolation.Output{State: isolation.Partitioned}, Reached: 1, Hosts: hosts}
		now := time.Now()
		w.CheckQuorum(now, &v, detect.Reach{})
		w.CheckQuorum(now.Add(detect.QuorumLossDelay), &v, detect.Reach{})
		if v.NoQuorumSince.IsZero() == want {
			t.Errorf("one of %d hosts: no quorum since %s", hosts, v.NoQuorumSince)
		}
	}
}

// TestNoMeansToPing (P5): without them the old rule stands, and it is told why.
func TestNoMeansToPing(t *testing.T) {
	a := run(t, partsWith(t, 71, 2))
	if st := until(t, a, isolation.Isolated); !strings.Contains(st.Summaries[0].Happened, "cannot send pings") {
		t.Errorf("status: %s", st.Sentence)
	}
}

// TestAloneByConfiguration: who needs nobody is not isolated.
func TestAloneByConfiguration(t *testing.T) {
	d := partsWith(t, 72, 1)
	g := new(gateway)
	no := haven.No
	g.says.Store(&no)
	d.Echo = g
	a := run(t, d)
	until(t, a, isolation.Connected)
	if a.buildHeartbeat().Isolated || g.asked.Load() != 0 {
		t.Errorf("isolated: %t after %d pings", a.buildHeartbeat().Isolated, g.asked.Load())
	}
}
