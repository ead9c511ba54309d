package minicluster_test

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// withToken shows a token with each request, and no certificate.
type withToken struct {
	next   http.RoundTripper
	secret string
}

func (w withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+w.secret)
	return w.next.RoundTrip(r)
}

func tokenClient(t *testing.T, c *minicluster.Cluster, secret string) *client.Client {
	t.Helper()
	return client.New(tokenTransport(t, c, secret))
}

func tokenTransport(t *testing.T, c *minicluster.Cluster, secret string) http.RoundTripper {
	t.Helper()
	visitor, err := pki.NewAnonymous(c.CA().Pair().Cert)
	if err != nil {
		t.Fatal(err)
	}
	tr := tlsmux.NewTransport(netx.Real{}, visitor, func(id haven.HostID) (string, bool) {
		return netip.AddrPortFrom(c.Host(id).Addr, minicluster.APIPort).String(), true
	})
	t.Cleanup(tr.CloseIdleConnections)
	return withToken{tr, secret}
}

// TestTokensAndAudit: a token is good at every agent and ends at every agent, its secret
// is kept nowhere, and what was done with it is in the ledger, whoever was asked.
func TestTokensAndAudit(t *testing.T) {
	dir, log := t.TempDir(), &lines{t: t}
	c := startWith(t, 3, func(o *minicluster.Options) {
		o.Dir = dir
		o.Log = func(host haven.HostID) *slog.Logger {
			return slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})).With("self", host)
		}
	})
	st := until(t, c, "/v1/status", "a master", func(s client.Status) bool { return s.Master != "" && !s.Stale && s.HostsUp == 3 })
	admin, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	slave := c.Hosts()[0]
	if slave.ID == st.Master {
		slave = c.Hosts()[1]
	}
	var made client.NewToken
	if err := admin.Post(t.Context(), slave.ID, client.PathTokens, client.TokenAct{Name: "ci", Role: "operator"}, &made); err != nil || made.Secret == "" {
		t.Fatalf("no token: %+v, %v", made, err)
	}
	ci := tokenClient(t, c, made.Secret)
	for _, h := range c.Hosts() {
		var who client.WhoAmI
		if err := ci.Get(t.Context(), h.ID, client.PathWhoAmI, &who); err != nil || who != (client.WhoAmI{Name: "ci", Role: "operator", Via: "token"}) {
			t.Errorf("%s takes the token for %+v, %v", h.ID, who, err)
		}
	}
	if err := ci.Post(t.Context(), slave.ID, "/v1/disarm", client.Act{By: "somebody else", Reason: "a test"}, nil); err != nil {
		t.Error(err)
	}
	if err := ci.Post(t.Context(), st.Master, "/v1/hosts/kvm-03/fence/release", client.Act{}, nil); err == nil {
		t.Error("a host that was not fenced was released")
	}
	if err := ci.Post(t.Context(), slave.ID, client.PathTokens, client.TokenAct{Name: "more", Role: "admin"}, nil); !isStatus(err, http.StatusForbidden) {
		t.Errorf("an operator made an admin: %v", err)
	}
	if err := admin.Post(t.Context(), slave.ID, client.PathRevokeToken("ci"), client.Act{}, nil); err != nil {
		t.Error(err)
	}
	for _, h := range c.Hosts() { // a slave hears of it with the next heartbeat
		must.Eventually(t, time.Minute, "the end of the token at "+string(h.ID), func() bool {
			return isStatus(ci.Get(t.Context(), h.ID, client.PathWhoAmI, nil), http.StatusUnauthorized)
		})
	}

	var audit []client.Audit
	if err := admin.Get(t.Context(), slave.ID, client.PathAudit, &audit); err != nil {
		t.Fatal(err)
	}
	slices.Reverse(audit)
	var got []string
	for _, a := range audit {
		got = append(got, strings.Join([]string{a.By, a.Role, a.Via, a.From, string(a.Agent), a.What, a.Reason, a.Outcome}, "|"))
	}
	want := []string{
		"admin demo|admin|certificate|127.0.0.1|" + string(slave.ID) + "|POST /v1/tokens||done",
		"operator ci (token)|operator|token|127.0.0.1|" + string(slave.ID) + "|POST /v1/disarm|a test|done",
		"operator ci (token)|operator|token|127.0.0.1|" + string(st.Master) + "|POST /v1/hosts/kvm-03/fence/release||refused",
		"admin demo|admin|certificate|127.0.0.1|" + string(slave.ID) + "|POST /v1/tokens/ci/revoke||done",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the audit log:\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if with := `{"name":"ci","role":"operator","days":90}`; len(audit) == 0 || audit[0].With != with {
		t.Errorf("the audit log does not tell which token was made: %+v", audit)
	}

	c.Close()
	if log.has(made.Secret) {
		t.Error("the token's secret is in the log")
	}
	err = filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte(made.Secret)) {
			t.Errorf("the token's secret is in %s", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func isStatus(err error, status int) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Status == status
}
