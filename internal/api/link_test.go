package api

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

// linkSite is an API that knows one operator's token.
type linkSite struct {
	t        *testing.T
	handler  http.Handler
	sessions *Sessions
	revoked  bool
	log      strings.Builder
}

func (s *linkSite) Token(_ context.Context, hash TokenHash) (Token, error) {
	if s.revoked || hash != HashToken("secret") {
		return Token{}, haven.ErrNotFound
	}
	return Token{Name: "ci", Role: pki.RoleOperator}, nil
}

func newLinkSite(t *testing.T) *linkSite {
	s := &linkSite{t: t}
	sessions := NewSessions(s)
	s.sessions = sessions
	s.handler = Handler(Config{
		Sessions: sessions, Log: slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		Routes: append(sessions.Routes(),
			Route{Pattern: "POST /link", MaxBytes: 1 << 10, Serve: func(_ context.Context, c *Call) (any, error) { return sessions.NewLink(c, "kvm-01") }},
			Route{Pattern: "POST /by", Serve: func(_ context.Context, c *Call) (any, error) { return c.By + " via " + string(c.Via), nil }}),
	})
	return s
}

// post sends a request as "root", with the "token", or with a cookie.
func (s *linkSite) post(want int, as, path, body string) *httptest.ResponseRecorder {
	s.t.Helper()
	r := httptest.NewRequest(http.MethodPost, "https://kvm-01"+path, strings.NewReader(body))
	switch as {
	case "root":
		r = r.WithContext(LocalContext(r.Context(), nil))
	case "token":
		r.Header.Set("Authorization", "Bearer secret")
	default:
		r.Header.Set("Cookie", as)
	}
	w := httptest.NewRecorder()
	if s.handler.ServeHTTP(w, r); w.Code != want {
		s.t.Fatalf("%s %s: %d, want %d: %s", path, body, w.Code, want, w.Body)
	}
	return w
}

func (s *linkSite) code(as, body string) string {
	s.t.Helper()
	var link client.LoginLink
	if err := json.Unmarshal(s.post(http.StatusOK, as, "/link", body).Body.Bytes(), &link); err != nil {
		s.t.Fatal(err)
	}
	return strings.TrimPrefix(link.URL, "https://kvm-01/#login=")
}

func (s *linkSite) login(want int, code string) (cookie string) {
	s.t.Helper()
	cookie, _, _ = strings.Cut(s.post(want, "", client.PathSession, `{"link":"`+code+`"}`).Header().Get("Set-Cookie"), ";")
	return cookie
}

func TestLinkLogsInOnce(t *testing.T) {
	s := newLinkSite(t)
	code := s.code("root", `{"by":"maria","role":"viewer"}`)
	s.post(http.StatusUnauthorized, sessionCookie+"="+code, "/by", "")
	cookie := s.login(http.StatusOK, code)
	s.login(http.StatusUnauthorized, code)
	s.login(http.StatusUnauthorized, strings.TrimPrefix(cookie, sessionCookie+"="))
	if by := s.post(http.StatusOK, cookie, "/by", "").Body.String(); by != `"viewer maria as root (link) via session"`+"\n" {
		t.Errorf("the audit log would say %s", by)
	}
	if strings.Contains(s.log.String()+cookie, code) {
		t.Errorf("the code is in the cookie or in the log:\n%s", &s.log)
	}
}

func TestLinkAndItsSessionExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLinkSite(t)
		first, second := s.code("root", "{}"), s.code("root", "{}")
		time.Sleep(linkLifetime)
		cookie := s.login(http.StatusOK, first)
		time.Sleep(time.Second)
		s.login(http.StatusUnauthorized, second)
		time.Sleep(linkSessionLifetime / 2)
		s.post(http.StatusOK, cookie, "/by", "")
		s.post(http.StatusForbidden, cookie, "/link", "{}")
		time.Sleep(linkSessionLifetime / 2)
		s.post(http.StatusUnauthorized, cookie, "/by", "")
	})
}

func TestLinkGivesNoMoreThanItsToken(t *testing.T) {
	s := newLinkSite(t)
	s.post(http.StatusUnauthorized, "", "/link", "{}")
	s.post(http.StatusForbidden, "token", "/link", `{"role":"admin"}`)
	s.post(http.StatusBadRequest, "token", "/link", `{"role":"boss"}`)
	cookie, unused := s.login(http.StatusOK, s.code("token", `{"by":"maria"}`)), s.code("token", "{}")
	if by := s.post(http.StatusOK, cookie, "/by", "").Body.String(); !strings.HasPrefix(by, `"operator ci (link)`) {
		t.Errorf("the audit log would say %s", by)
	}
	s.revoked = true
	s.post(http.StatusUnauthorized, cookie, "/by", "")
	s.login(http.StatusUnauthorized, unused)
}
