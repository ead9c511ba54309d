package agent

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// followerOfTwo starts two agents, and returns the one that is not the master.
func followerOfTwo(t *testing.T) (follower *Agent) {
	t.Helper()
	ca, err := pki.NewCA("prod-a", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	deps := map[haven.HostID]Deps{"kvm-01": newDeps(t, 141), "kvm-02": newDeps(t, 142)}
	addrs := map[haven.HostID]netip.Addr{}
	for id, d := range deps {
		addrs[id] = d.Config.Hosts["kvm-01"].Address
	}
	var agents []*Agent
	for id, d := range deps {
		for other, h := range d.Config.Hosts {
			h.Address = addrs[other]
			d.Config.Hosts[other] = h
		}
		pair, err := ca.IssueHost(id, []netip.Addr{addrs[id]}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		d.Host = id
		if d.Credentials, err = pki.NewCredentials("prod-a", ca.Pair().Cert, pair); err != nil {
			t.Fatal(err)
		}
		agents = append(agents, run(t, d))
	}
	must.Eventually(t, 30*time.Second, "a master and a follower", func() bool {
		for i, a := range agents {
			if _, known := a.consensus.Master(); known && agents[1-i].consensus.IsMaster() {
				follower = a
			}
		}
		return follower != nil
	})
	return follower
}

// The follower plays a newer version: it accepts and forwards any request.
func TestNewCommandUnderOlderMasterAsksForTheUpgrade(t *testing.T) {
	follower := followerOfTwo(t)
	newer := api.Handler(api.Config{Cluster: "prod-a", Log: follower.log, Routes: []api.Route{{
		Pattern: "POST /v1/{any...}", Access: api.AccessOperator, MaxBytes: client.MaxSmallBytes,
		Serve: func(ctx context.Context, c *api.Call) (any, error) {
			var body map[string]bool
			if err := c.Decode(&body); err != nil {
				return nil, err
			}
			return follower.operator.Audit.Forward(ctx, c, body)
		},
	}}})
	ln, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	serving.Go(func() { _ = api.Serve(t.Context(), ln, newer, true, follower.log) })
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", ln.Addr().String()) }
	local := client.NewAt(&http.Transport{DialContext: dial, DisableKeepAlives: true}, "http://local")
	for _, tt := range []struct {
		path string
		body map[string]bool
		want string
	}{
		{"/v1/vms/db/teleport", nil, "lacks this command. Finish the upgrade first"},
		{"/v1/status", nil, "lacks this command. Finish the upgrade first"},
		{"/v1/arm", map[string]bool{"gently": true}, `lacks the option "gently". Finish the upgrade first`},
		{"/v1/vms/absent/migrate", nil, "absent"},
		{"/v1/vms/", nil, "there is no route"},
	} {
		if err := local.Post(t.Context(), "", tt.path, tt.body, nil); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.path, err, tt.want)
		}
	}
}
