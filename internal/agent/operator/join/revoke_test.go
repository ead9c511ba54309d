package join_test

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// user keeps its connections and cookies, and sends its token if it has one.
type user struct {
	*client.Client
	browser *http.Client
	token   string
}

func (u *user) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if u.token != "" {
		r.Header.Set("Authorization", "Bearer "+u.token)
	}
	return u.browser.Do(r)
}

func (s *testCluster) user(creds *pki.Credentials, token string) *user {
	if creds == nil {
		creds = must.Value(pki.NewAnonymous(s.ca.Pair().Cert))(s.t)
	}
	transport := tlsmux.NewTransport(s.workstation, creds, func(id haven.HostID) (string, bool) { return "10.0.0." + string(id[1:]) + ":7947", true })
	s.t.Cleanup(transport.CloseIdleConnections)
	u := &user{browser: &http.Client{Transport: transport, Jar: must.Value(cookiejar.New(nil))(s.t)}, token: token}
	u.Client = client.New(u)
	return u
}

func (s *testCluster) userWithCertificate(name string) *user {
	return s.user(must.Value(pki.NewCredentials("prod", s.ca.Pair().Cert, must.Value(s.ca.IssueOperator(name, pki.RoleAdmin, time.Hour))(s.t)))(s.t), "")
}

// createToken asks h2, which forwards the request.
func (s *testCluster) createToken(by *user, name string, days int) *user {
	var made client.NewToken
	must.NoError(s.t, by.Post(s.t.Context(), "h2", client.PathTokens, client.TokenAct{Name: name, Role: "admin", Days: days}, &made))
	return s.user(nil, made.Secret)
}

func (s *testCluster) link(by *user) client.Login {
	var link client.LoginLink
	must.NoError(s.t, by.Post(s.t.Context(), "h2", client.PathLoginLink, client.LinkRequest{}, &link))
	_, code, _ := strings.Cut(link.URL, "#login=")
	return client.Login{Link: code}
}

// listen opens an event stream, and returns a context that ends with it.
func (s *testCluster) listen(u *user) context.Context {
	answer := must.Value(u.RoundTrip(must.Value(http.NewRequestWithContext(s.t.Context(), http.MethodGet, "https://h2"+client.PathEvents, nil))(s.t)))(s.t) //nolint:bodyclose // closed below
	if answer.StatusCode != http.StatusOK {
		s.t.Fatalf("event stream: %s", answer.Status)
	}
	open, end := context.WithCancel(s.t.Context())
	go func() {
		defer end()
		_, _ = io.Copy(io.Discard, answer.Body)
		_ = answer.Body.Close()
	}()
	return open
}

func (s *testCluster) joinSecondHost() *host {
	h := s.host(2, clusterPassword)
	s.join(h, s.invite(h, client.InviteAct{}))
	return h
}

func (s *testCluster) wantDescendants(d client.Descendants, want ...string) {
	s.t.Helper()
	var names []string
	for _, t := range d.Tokens {
		names = append(names, t.Name)
	}
	for _, host := range d.Invitations {
		names = append(names, string(host))
	}
	if !slices.Equal(names, want) {
		s.t.Errorf("got the tokens %v, want %v", names, want)
	}
}

func TestRevocationEndsStreamsLoginsAndTokens(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		ctx, h2 := s.t.Context(), s.joinSecondHost()
		bob, browser := s.userWithCertificate("bob"), s.user(nil, "")
		must.NoError(s.t, browser.Post(ctx, "h2", client.PathSession, s.link(bob), nil))
		unopened, script := s.link(bob), s.createToken(browser, "script", 90)
		streams := []context.Context{s.listen(bob), s.listen(browser), s.listen(script)}
		other := s.listen(s.userWithCertificate("ann"))

		var r client.Done
		must.NoError(s.t, s.admin(h2, client.PathRevokeCertificate, client.RevokeCertificateAct{Name: "bob", Tokens: true}, &r))
		s.wantDescendants(r.Revoked.Ended, "script")
		if len(r.Revoked.Pending) > 0 {
			s.t.Errorf("not confirmed by %v", r.Revoked.Pending)
		}
		must.NoError(s.t, s.userWithCertificate("bob").Get(ctx, "h2", client.PathWhoAmI, nil))
		time.Sleep(3 * time.Second)
		for i, u := range []*user{bob, browser, script} {
			s.wantRefused("a request", u.Get(ctx, "h2", client.PathWhoAmI, nil), nil, "revoked")
			if streams[i].Err() == nil {
				s.t.Errorf("stream %d is still open", i)
			}
		}
		s.wantRefused("a login", browser.Post(ctx, "h2", client.PathSession, unopened, nil), nil, "revoked")
		must.NoError(s.t, other.Err())
	})
}

func TestRevokedTokenNamesItsDescendantsAndEndsThem(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		ctx, h2, bob := s.t.Context(), s.joinSecondHost(), s.userWithCertificate("bob")
		unrelated := s.createToken(bob, "wall", 90)
		middle := s.createToken(s.createToken(bob, "day", 1), "middle", 1)
		decade := s.createToken(middle, "decade", 3650)
		must.NoError(s.t, decade.Post(ctx, "h2", client.PathInvitations, client.InviteAct{Host: "h3", Witness: true}, nil))
		must.NoError(s.t, s.admin(h2, client.PathRevokeToken("middle"), client.Act{}, nil))

		var named, ended client.Done
		must.NoError(s.t, s.admin(h2, client.PathRevokeToken("day"), client.Act{}, &named))
		s.wantDescendants(named.Revoked.Remaining, "decade", "h3")
		must.NoError(s.t, decade.Get(ctx, "h1", client.PathWhoAmI, nil))

		must.NoError(s.t, s.admin(h2, client.PathRevokeToken("day"), client.Act{Tokens: true}, &ended))
		s.wantDescendants(ended.Revoked.Ended, "decade", "h3")
		s.wantDescendants(ended.Revoked.Remaining)
		s.wantRefused("the ten-year token", decade.Get(ctx, "h1", client.PathWhoAmI, nil), nil, "revoked")
		must.NoError(s.t, unrelated.Get(ctx, "h1", client.PathWhoAmI, nil))
		s.wantRefused("a third time", s.admin(h2, client.PathRevokeToken("day"), client.Act{}, nil), haven.ErrNotFound, "")
	})
}

func TestRemovedHostsCertificateStaysRevokedWhenItsNameReturns(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h1, h2 := s.hosts[1], s.host(2, clusterPassword)
		first := must.Value(s.redeem(h2, s.invite(h2, client.InviteAct{}), enroll.Applicant{}))(s.t)
		old := must.Value(pki.NewCredentials("prod", first.CA, pki.Pair{Cert: first.Certificate, Key: h2.key}))(s.t)
		s.until("h2 is accepted", func() bool { return s.as(old, h1, client.PathWhoAmI, nil, nil) == nil })
		var saved client.Backup
		must.NoError(s.t, s.admin(h1, client.PathBackup, nil, &saved))
		must.NoError(s.t, s.admin(h1, "/v1/hosts/h2/remove", client.Act{}, nil))

		token := s.invite(h2, client.InviteAct{})
		_, err := s.redeem(h2, token, enroll.Applicant{Certificate: first.Certificate})
		s.wantRefused("a join with the old certificate", err, nil, "revoked")
		h2.key = must.Value(pki.NewHostKey())(s.t)
		s.join(h2, token)
		must.NoError(s.t, s.admin(h1, client.PathRestore, client.Act{File: saved.File}, nil))
		s.wantRefused("the restored ledger", s.state(h1).Revocations.Check(old.ID()), pki.ErrRevoked, "")
		s.until("h2 has the list", func() bool { return h2.creds.CheckRevoked(old.ID()) != nil })
		for _, h := range s.hosts {
			s.wantRefused("the old certificate", s.as(old, h, client.PathWhoAmI, nil, nil), nil, "")
			must.NoError(s.t, s.as(h2.creds, h, client.PathWhoAmI, nil, nil))
		}
	})
}

func TestOnlyAMembersEarlierCertificateCanBeRevoked(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h1, earlier := s.hosts[1], must.Value(s.ca.IssueHost("h2", nil, time.Hour))(s.t)
		h2 := s.joinSecondHost()
		revoke := func(cert []byte) error {
			return s.admin(h1, client.PathRevokeCertificate, client.RevokeCertificateAct{Certificate: string(cert)}, nil)
		}
		time.Sleep(time.Second)
		s.wantRefused("the current one", revoke(h2.creds.Certificate()), nil, "needs its current certificate")
		s.wantRefused("the master's", revoke(h1.creds.Certificate()), nil, "needs its current certificate")
		s.wantRefused("the next one", revoke(must.Value(s.ca.IssueHost("h2", nil, time.Hour))(s.t).Cert), nil, "newer")
		must.NoError(s.t, revoke(earlier.Cert))
		s.wantRefused("the earlier one", s.as(must.Value(pki.NewCredentials("prod", s.ca.Pair().Cert, earlier))(s.t), h1, client.PathWhoAmI, nil, nil), nil, "")
		must.NoError(s.t, s.as(h2.creds, h1, client.PathWhoAmI, nil, nil))
	})
}
