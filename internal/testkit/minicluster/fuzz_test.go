package minicluster_test

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// agentRoutes returns the routes that take a body from another agent.
func agentRoutes() (paths []string) {
	for _, route := range peer.New("", nil).Routes() {
		if path, ok := strings.CutPrefix(route.Pattern, "POST "); ok {
			paths = append(paths, path)
		}
	}
	return paths
}

// bodies are what the routes expect, or nearly.
var bodies = []string{
	`{}`, `null`, `[]`, `{"by":"alice"}`, `{"by":"alice","reason":"new fans","vms":"migrate","to":"kvm-01","force":true}`,
	`{"by":"alice","set":{"priority":"high","max_restarts":-1}}`, `{"by":"alice","name":"wall","role":"admin"}`,
	`{"host":"kvm-01","boot":"b","state":"s","inventory":{"vms":[{"id":"x","state":"running"}]},"observer":{"stores":[{}]}}`,
	`{"order":{"id":"x.1","vm":"x","epoch":18446744073709551615,"target":"kvm-01","term":{"generation":1,"term":1}},"definition":"AAAA"}`,
	`{"vm":"00000000-0000-4000-8000-000000000001","host":"kvm-01","term":{"generation":9,"term":9}}`, `{"a":{"a":{"a":{"a":1}}}}`, "\x00\xff",
}

// FuzzBodies sends bodies to every route of a real agent, as a host and as an
// administrator. It must answer each, with JSON, and live on.
func FuzzBodies(f *testing.F) {
	c := startWith(f, 1, func(o *minicluster.Options) {
		o.Log = func(haven.HostID) *slog.Logger { return slog.New(slog.DiscardHandler) }
		o.NoServices = true // A valid request for a cluster shutdown would end the agent.
	})
	host := c.Hosts()[0]
	until(f, c, "/v1/status", "a master", func(s client.Status) bool { return s.Master == host.ID })
	peer, operator := poster(f, host, identity(f, c, true)), poster(f, host, identity(f, c, false))
	fill := strings.NewReplacer("{host}", "kvm-07", "{vm}", string(vmID(1)), "{id}", "x", "{name}", "wall", "{action}", "status")
	between := agentRoutes()
	routes := slices.Clone(between)
	for _, route := range slices.Sorted(maps.Keys(asked)) {
		if asked[route] != skipped {
			routes = append(routes, fill.Replace(strings.TrimPrefix(route, "POST ")))
		}
	}
	for i := range routes {
		for _, body := range bodies {
			f.Add(uint8(i), []byte(body))
		}
	}
	f.Fuzz(func(t *testing.T, route uint8, body []byte) {
		n := int(route) % len(routes)
		post := operator
		if n < len(between) {
			post = peer
		}
		post(t, routes[n], body)
	})
}

// identity is a certificate of a host, or of an administrator.
func identity(t testing.TB, c *minicluster.Cluster, peer bool) tls.Certificate {
	t.Helper()
	pair, err := c.CA().IssueOperator("alice", pki.RoleAdmin, time.Hour)
	if peer {
		pair, err = c.CA().IssueHost(c.Hosts()[0].ID, nil, time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// poster sends bodies to a host, and wants an answer to each.
func poster(t testing.TB, host *minicluster.Host, cert tls.Certificate) func(t testing.TB, path string, body []byte) {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: bare(cert)}
	t.Cleanup(transport.CloseIdleConnections)
	to := &http.Client{Transport: transport, Timeout: time.Minute}
	base := "https://" + netip.AddrPortFrom(host.Addr, minicluster.APIPort).String()
	return func(t testing.TB, path string, body []byte) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, base+path, bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := to.Do(req)
		if err != nil {
			t.Fatalf("%s: no answer to %q: %v", path, body, err)
		}
		defer func() { _ = resp.Body.Close() }()
		answer, err := io.ReadAll(resp.Body)
		if err != nil || !json.Valid(answer) {
			t.Fatalf("%s: %s, %q, to %q: %v", path, resp.Status, answer, body, err)
		}
	}
}
