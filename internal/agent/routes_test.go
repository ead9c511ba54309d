package agent

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/operator/bugreport"
	"github.com/haven-ha/haven/internal/agent/operator/join"
	"github.com/haven-ha/haven/internal/agent/operator/membership"
	"github.com/haven-ha/haven/internal/agent/operator/nfssetup"
	"github.com/haven-ha/haven/internal/agent/operator/overview"
	"github.com/haven-ha/haven/internal/agent/operator/rebalance"
	"github.com/haven-ha/haven/internal/agent/operator/rolling"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain/audit"
)

// allowedRoles lists who may use each route. It is deliberately not generated from the routes, so that whoever
// adds a route has to decide on its access.
var allowedRoles = map[string]string{
	"GET /v1/agent/hello":                    "host",
	"POST /v1/agent/report":                  "host",
	"GET /v1/agent/inventory":                "host",
	"POST /v1/agent/look-up":                 "host",
	"GET /v1/agent/vms/{vm}/definition":      "host",
	"GET /v1/agent/vms/{vm}/definition-copy": "host",
	"POST /v1/agent/orders":                  "host",
	"POST /v1/agent/probe":                   "host",
	"POST /v1/agent/disks":                   "host",
	"POST /v1/agent/examine":                 "host",
	"POST /v1/agent/image-locks":             "host",
	"POST /v1/agent/revise":                  "host",
	"POST /v1/agent/locks/release":           "host",
	"GET /v1/agent/locks/tests":              "host",
	"POST /v1/agent/locks/tests":             "host",
	"POST /v1/agent/locks/lookups":           "host",
	"GET /v1/agent/locks":                    "host",
	"POST /v1/agent/locks/hold":              "host",
	"POST /v1/agent/locks/try":               "host",
	"POST /v1/agent/storage/test":            "host",
	"POST /v1/agent/addresses":               "host",
	"POST /v1/agent/guest-networks":          "host",
	"POST /v1/agent/standby":                 "host",
	"POST /v1/agent/migration-needs":         "host",
	"POST /v1/agent/prepare-migration":       "host",
	"POST /v1/agent/needs":                   "host",
	"POST /v1/agent/firmware":                "host",
	"POST /v1/agent/firmware/restore":        "host",
	"POST /v1/agent/firmware/read":           "host",
	"POST /v1/agent/history/fetch":           "host",
	"POST /v1/agent/history/restore":         "host",
	"POST /v1/agent/history/save":            "host",
	"POST /v1/agent/stop":                    "host",
	"POST /v1/agent/confirm":                 "host",
	"POST /v1/agent/power":                   "host",
	"POST /v1/agent/power/permit":            "host",
	"POST /v1/agent/pill":                    "host",
	"POST /v1/agent/pill/leave":              "host",
	"POST /v1/agent/promise":                 "host",
	"POST /v1/agent/withdrawn":               "host",
	"POST /v1/agent/settings":                "host",
	"POST /v1/agent/settings/check":          "host",
	"POST /v1/agent/settings/files":          "host",
	"GET /v1/config":                         "host viewer operator admin local",
	"GET /v1/config/keys":                    "host viewer operator admin local",
	"GET /v1/config/history":                 "host viewer operator admin local",
	"POST /v1/config":                        "operator admin local",
	"POST /v1/config/rollback":               "operator admin local",
	"POST /v1/config/adopt":                  "admin local",
	"GET /v1/members":                        "host viewer operator admin local",
	"GET /v1/raft":                           "host viewer operator admin local",
	"GET /v1/rules":                          "host viewer operator admin local",
	"GET /v1/rules/export":                   "host viewer operator admin local",
	"POST /v1/rules":                         "operator admin local",
	"GET /v1/status":                         "host viewer operator admin local",
	"GET /v1/hosts":                          "host viewer operator admin local",
	"GET /v1/vms":                            "host viewer operator admin local",
	"GET /v1/incidents":                      "host viewer operator admin local",
	"GET /v1/vms/{vm}":                       "host viewer operator admin local",
	"POST /v1/vms/{vm}/policy":               "operator admin local",
	"GET /v1/capacity":                       "host viewer operator admin local",
	"GET /v1/plan":                           "host viewer operator admin local",
	"POST /v1/agent/treat":                   "host",
	"POST /v1/agent/migrate":                 "host",
	"POST /v1/agent/migrate/land":            "host",
	"POST /v1/agent/migrate/stands":          "host",
	"POST /v1/agent/stop-stale":              "host",
	"POST /v1/agent/unfence":                 "host",
	"POST /v1/agent/stopped/start":           "host",
	"POST /v1/agent/stopped/history":         "host",
	"POST /v1/agent/stopped/receive":         "host",
	"POST /v1/agent/reboot":                  "host",
	"POST /v1/agent/shut-down":               "host",
	"POST /v1/agent/roll/check":              "host",
	"POST /v1/agent/roll/run":                "host",
	"POST /v1/agent/halt":                    "host",
	"POST /v1/vms/{vm}/migrate":              "operator admin local",
	"POST /v1/master/treat":                  "host",
	"POST /v1/master/foreign-images":         "host",
	"POST /v1/master/claim":                  "host",
	"POST /v1/master/memory":                 "host",
	"POST /v1/master/guard":                  "host",
	"POST /v1/master/guest-records":          "host",
	"POST /v1/master/owners":                 "host",
	"POST /v1/agent/take-over":               "host",
	"GET /v1/incidents/{id}":                 "host viewer operator admin local",
	"GET /v1/incidents/{id}/recording":       "host viewer operator admin local",
	"GET /healthz":                           "host viewer operator admin local",
	"GET /readyz":                            "host viewer operator admin local",
	"POST /v1/arm":                           "operator admin local",
	"POST /v1/disarm":                        "operator admin local",
	"POST /v1/roll/pause":                    "operator admin local",
	"POST /v1/notify/test":                   "operator admin local",
	"POST /v1/hosts/{host}/confirm-dead":     "operator admin local",
	"POST /v1/hosts/{host}/maintenance":      "operator admin local",
	"POST /v1/hosts/{host}/maintenance/end":  "operator admin local",
	"GET /v1/hosts/{host}":                   "host viewer operator admin local",
	"GET /v1/hosts/{host}/decisions":         "host viewer operator admin local",
	"POST /v1/hosts/{host}/fence/{action}":   "operator admin local",
	"POST /v1/hosts/{host}/fence/readmit":    "operator admin local",
	"POST /v1/hosts/{host}/fence/release":    "operator admin local",
	"POST /v1/vms/{vm}/firmware/restore":     "operator admin local",
	"POST /v1/vms/{vm}/firmware/discard":     "admin local",
	"GET /v1/vms/{vm}/definition":            "admin local",
	"POST /v1/vms/{vm}/reboot":               "operator admin local",
	"POST /v1/vms/{vm}/retry":                "operator admin local",
	"POST /v1/vms/{vm}/shutdown":             "operator admin local",
	"POST /v1/vms/{vm}/start":                "operator admin local",
	"GET /v1/fence/log":                      "host viewer operator admin local",
	"POST /v1/fence/cap/reset":               "operator admin local",
	"POST /v1/hosts/{host}/release":          "admin local",
	"GET /v1/hosts/{host}/removal":           "host viewer operator admin local",
	"GET /v1/roll":                           "host viewer operator admin local",
	"GET /v1/cluster/shutdown":               "host viewer operator admin local",
	"POST /v1/agent/nfs/mounts":              "host",
	"POST /v1/agent/nfs/inspect":             "host",
	"POST /v1/nfs/setup":                     "admin local",
	"POST /v1/nfs/enable":                    "admin local",
	"GET /v1/rebalance":                      "host viewer operator admin local",
	"POST /v1/rebalance":                     "operator admin local",
	"POST /v1/rebalance/cancel":              "operator admin local",
	"POST /v1/hosts/{host}/remove":           "admin local",
	"POST /v1/roll":                          "admin local",
	"POST /v1/roll/resume":                   "admin local",
	"POST /v1/roll/skip":                     "admin local",
	"POST /v1/roll/cancel":                   "admin local",
	"POST /v1/roll/confirm":                  "admin local",
	"POST /v1/cluster/shutdown":              "admin local",
	"POST /v1/cluster/start":                 "admin local",
	"GET /v1/agent/keys":                     "host",
	"POST /v1/agent/keys":                    "host",
	"GET /v1/keys":                           "host viewer operator admin local",
	"POST /v1/keys/install":                  "admin local",
	"POST /v1/keys/use":                      "admin local",
	"POST /v1/keys/remove":                   "admin local",
	"POST /v1/raft/transfer":                 "admin local",
	"POST /v1/raft/servers/{host}/remove":    "admin local",
	"GET /v1/raft/snapshot":                  "admin local",
	"POST /v1/raft/restore":                  "admin local",
	"POST /v1/hosts/{host}/acknowledge":      "operator admin local",
	"POST /v1/hosts/{host}/trust-bmc":        "admin local",
	"GET /v1/openapi.json":                   "host viewer operator admin local",
	"GET /v1/events":                         "host viewer operator admin local",
	"GET /v1/agent/facts":                    "host",
	"GET /v1/map":                            "host viewer operator admin local",
	"GET /v1/hosts/{host}/what-if":           "host viewer operator admin local",
	"GET /v1/capacity/memory":                "host viewer operator admin local",
	"GET /v1/stores":                         "host viewer operator admin local",
	"GET /v1/downtime":                       "host viewer operator admin local",
	"GET /v1/doctor":                         "host viewer operator admin local",
	"GET /v1/report":                         "admin local",
	"GET /v1/hosts/{host}/report":            "admin local",
	"POST /v1/agent/bug-report":              "host",
	"GET /v1/drill":                          "operator admin local",
	"GET /metrics":                           "host viewer operator admin local",
	"GET /v1/whoami":                         "host viewer operator admin local",
	"POST /v1/session":                       "nobody host viewer operator admin local",
	"POST /v1/session/link":                  "host viewer operator admin local",
	"DELETE /v1/session":                     "nobody host viewer operator admin local",
	"GET /v1/invitations":                    "host viewer operator admin local",
	"POST /v1/invitations":                   "admin local",
	"POST /v1/invitations/{host}/revoke":     "admin local",
	"GET /v1/signer":                         "host viewer operator admin local",
	"POST /v1/signer":                        "admin local",
	"GET /v1/join/ca":                        "nobody host viewer operator admin local",
	"POST /v1/join/preview":                  "nobody host viewer operator admin local",
	"POST /v1/join/redeem":                   "nobody host viewer operator admin local",
	"POST /v1/join/withdraw":                 "nobody host viewer operator admin local",
	"GET /v1/agent/signer":                   "host",
	"POST /v1/agent/signer/trusted":          "host",
	"POST /v1/agent/certificate":             "host",
	"GET /v1/tokens":                         "host viewer operator admin local",
	"POST /v1/tokens":                        "admin local",
	"POST /v1/tokens/{name}/revoke":          "admin local",
	"POST /v1/certificates/revoke":           "admin local",
	"GET /v1/agent/certificate/current":      "host",
	"POST /v1/agent/revocations":             "host",
	"POST /v1/master/token":                  "host",
	"POST /v1/master/record":                 "host",
	"GET /v1/audit":                          "host viewer operator admin local",
	"POST /v1/agent/nobody-made-this-route":  "",
}

// apiRoutes returns the route table of an agent.
func apiRoutes() []api.Route {
	routes := operator.New(operator.Deps{Peers: peer.New("", nil)}).API
	routes.Add(settings.New(settings.Deps{}).Routes()...)
	routes.Add(membership.New(membership.Deps{}).Routes()...)
	routes.Add(nfssetup.New(nfssetup.Deps{}).Routes()...)
	routes.Add(rebalance.New(rebalance.Deps{}).Routes()...)
	routes.Add(bugreport.New(bugreport.Deps{}).Routes()...)
	routes.Add(rolling.New(rolling.Deps{}).Routes()...)
	routes.Add(join.New(join.Deps{}).Routes()...)
	routes.Add(overview.New(overview.Deps{}).Routes()...)
	return routes.Routes()
}

// perAddress is well below the number of refusals after which an address is throttled.
const perAddress = 50

// dialsFrom connects from its own address in 127.0.0.0/24, because requests are limited per address.
type dialsFrom struct {
	netx.Real
	last byte
}

func (d dialsFrom) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, d.last)}}).DialContext(ctx, network, addr)
}

// roleTokens has one token for each role. The secret is the role's name.
type roleTokens struct{}

func (roleTokens) Token(_ context.Context, hash api.TokenHash) (api.Token, error) {
	for _, role := range []pki.Role{pki.RoleViewer, pki.RoleOperator, pki.RoleAdmin} {
		if hash == api.HashToken(string(role)) {
			return api.Token{Name: "ci", Role: role}, nil
		}
	}
	return api.Token{}, haven.ErrNotFound
}

// Every route is called with every role, over real TLS.
func TestEachRouteAdmitsOnlyItsRoles(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	routes := apiRoutes()
	for i, r := range routes {
		if _, listed := allowedRoles[r.Pattern]; !listed {
			t.Errorf("route %q is not in allowedRoles", r.Pattern)
		}
		if strings.HasPrefix(r.Pattern, "POST ") != (r.MaxBytes > 0) {
			t.Errorf("route %q takes %d bytes", r.Pattern, r.MaxBytes)
		}
		routes[i].Stream = nil
		routes[i].Serve = func(context.Context, *api.Call) (any, error) { return "ok", nil }
	}
	ca, err := pki.NewCA("prod-a", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	addr := netip.MustParseAddr("127.0.0.1")
	creds := map[string]*pki.Credentials{}
	issue := func(name string, pair pki.Pair, err error) {
		if err == nil {
			creds[name], err = pki.NewCredentials("prod-a", ca.Pair().Cert, pair)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	self, err := ca.IssueHost("kvm-01", []netip.Addr{addr}, time.Hour)
	issue("self", self, err)
	host, err := ca.IssueHost("kvm-02", []netip.Addr{addr}, time.Hour)
	issue("host", host, err)
	for _, role := range []pki.Role{pki.RoleViewer, pki.RoleOperator, pki.RoleAdmin} {
		pair, err := ca.IssueOperator("alice", role, time.Hour)
		issue(string(role), pair, err)
	}
	mux, err := tlsmux.Listen(tlsmux.Config{Stack: netx.Real{}, Addr: "127.0.0.1:0", Credentials: creds["self"], Log: log})
	if err != nil {
		t.Fatal(err)
	}
	local, err := netx.Real{}.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	metrics := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	h := api.Handler(api.Config{
		Cluster: "prod-a", Routes: routes, ViewerHandlers: map[string]http.Handler{"GET /metrics": metrics}, Sessions: api.NewSessions(roleTokens{}), Log: log,
	})
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = mux.Run(ctx) })
	wg.Go(func() { _ = api.Serve(ctx, mux.HTTP(), h, false, log) })
	wg.Go(func() { _ = api.Serve(ctx, local, h, true, log) })
	defer wg.Wait()
	defer stop()

	if creds["nobody"], err = pki.NewAnonymous(ca.Pair().Cert); err != nil {
		t.Fatal(err)
	}
	for i, who := range []string{"host", "viewer", "operator", "admin", "local", "nobody", "viewer by token", "operator by token", "admin by token", "unknown by token"} {
		t.Run(who, func(t *testing.T) {
			who, token := strings.CutSuffix(who, " by token")
			role := who
			if token {
				who = "nobody"
			}
			c, base := http.DefaultClient, "http://"+local.Addr().String()
			asked := 0
			for pattern, allowed := range allowedRoles {
				if who != "local" && asked%perAddress == 0 {
					from := dialsFrom{last: byte(10*(i+1) + asked/perAddress)}
					tr := tlsmux.NewTransport(from, creds[who], func(haven.HostID) (string, bool) { return mux.Addr().String(), true })
					t.Cleanup(tr.CloseIdleConnections)
					c, base = &http.Client{Transport: tr}, "https://kvm-01"
				}
				asked++
				method, path, _ := strings.Cut(pattern, " ")
				path = strings.NewReplacer("{vm}", "x", "{id}", "x", "{host}", "x", "{name}", "x").Replace(path)
				req, err := http.NewRequestWithContext(t.Context(), method, base+path, nil)
				if err != nil {
					t.Fatal(err)
				}
				if who != "host" {
					req.Header.Set(client.HeaderOnBehalf, "admin mallory;admin") // Only hosts may act on behalf of others.
				}
				if token {
					req.Header.Set("Authorization", "Bearer "+role)
				}
				resp, err := c.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				_, _ = io.Copy(io.Discard, resp.Body)
				_ = resp.Body.Close()
				want := http.StatusForbidden
				switch {
				case allowed == "":
					want = http.StatusNotFound
				case strings.Contains(" "+allowed+" ", " "+role+" "), strings.Contains(allowed, "nobody"):
					want = http.StatusOK
				case role == "nobody", role == "unknown":
					want = http.StatusUnauthorized
				}
				if resp.StatusCode != want {
					t.Errorf("%s: %d, want %d", pattern, resp.StatusCode, want)
				}
			}
		})
	}
}

func TestEveryAuditedRouteHasASentence(t *testing.T) {
	names := strings.NewReplacer("{host}", "h2", "{vm}", "web", "{name}", "ci", "{action}", "off")
	for _, r := range apiRoutes() {
		got := audit.Sentence(audit.Entry{By: "maria", What: names.Replace(r.Pattern)})
		if (r.Access == api.AccessOperator || r.Access == api.AccessAdmin) && strings.Contains(got, "/v1/") {
			t.Errorf("package audit has no sentence for %s: %s", r.Pattern, got)
		}
	}
}
