package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
)

// tokenList knows tokens, or fails.
type tokenList struct {
	mu  sync.Mutex
	all map[api.TokenHash]api.Token
	err error
}

func (l *tokenList) Token(_ context.Context, hash api.TokenHash) (api.Token, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t, ok := l.all[hash]; ok && l.err == nil {
		return t, nil
	}
	return api.Token{}, errors.Join(l.err, map[bool]error{true: haven.ErrNotFound}[l.err == nil])
}

func (l *tokenList) set(secret string, t api.Token, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
	if l.all[api.HashToken(secret)] = t; t.Name == "" {
		delete(l.all, api.HashToken(secret))
	}
}

// browser is a client without a certificate.
type browser struct {
	t  *testing.T
	tr *http.Transport
}

func (s server) browser(t *testing.T) browser {
	t.Helper()
	visitor, err := pki.NewAnonymous(s.ca.Pair().Cert)
	if err != nil {
		t.Fatal(err)
	}
	tr := tlsmux.NewTransport(netx.Real{}, visitor, func(haven.HostID) (string, bool) { return s.addr, true })
	t.Cleanup(tr.CloseIdleConnections)
	return browser{t, tr}
}

// do sends one request with headers given as name and value, and wants a status.
func (b browser) do(want int, method, path, body string, headers ...string) (*http.Response, string) {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), method, "https://kvm-01"+path, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	for i := 0; i+1 < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := b.tr.RoundTrip(req)
	if err != nil {
		b.t.Fatal(err)
	}
	data, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	if err != nil || resp.StatusCode != want {
		b.t.Errorf("%s %s %v: %d, want %d: %s %v", method, path, headers, resp.StatusCode, want, data, err)
	}
	return resp, string(data)
}

// TestToken: a token is worth its role, at once and only as long as it is known.
func TestToken(t *testing.T) {
	s := serve(t, []api.Route{
		caller("POST /host", api.AccessHost), caller("POST /view", api.AccessViewer),
		caller("POST /operate", api.AccessOperator), caller("POST /admin", api.AccessAdmin),
	})
	s.tokens.set("haven_abc", api.Token{Name: "ci", Role: pki.RoleOperator}, nil)
	b := s.browser(t)
	bearer := []string{"Authorization", "Bearer haven_abc", client.HeaderOnBehalf, "admin mallory;admin"}
	b.do(http.StatusForbidden, http.MethodPost, "/host", "", bearer...)
	b.do(http.StatusForbidden, http.MethodPost, "/admin", "", bearer...)
	if _, body := b.do(http.StatusOK, http.MethodPost, "/operate", "", bearer...); !strings.Contains(body, `"by":"operator ci (token)"`) {
		t.Errorf("the record would say %s", body)
	}
	for _, header := range []string{"", "Bearer", "Bearer ", "Bearer haven_abd", "Basic haven_abc", "haven_abc", "Bearer " + strings.Repeat("x", 5000)} {
		resp, _ := b.do(http.StatusUnauthorized, http.MethodPost, "/view", "", "Authorization", header)
		if resp.Header.Get("WWW-Authenticate") != "Bearer" {
			t.Errorf("%q: the answer does not say what is wanted: %v", header, resp.Header)
		}
	}
	// That nobody can be asked says nothing about the token.
	s.tokens.set("haven_abc", api.Token{Name: "ci", Role: pki.RoleOperator}, haven.ErrUnavailable)
	b.do(http.StatusServiceUnavailable, http.MethodPost, "/view", "", bearer...)
	s.tokens.set("haven_abc", api.Token{}, nil)
	b.do(http.StatusUnauthorized, http.MethodPost, "/view", "", bearer...)
}

// TestSession plays a browser: the page, a login, reads, writes, and the end.
func TestSession(t *testing.T) {
	s := serve(t, []api.Route{caller("POST /operate", api.AccessOperator)})
	s.tokens.set("haven_abc", api.Token{Name: "maria", Role: pki.RoleOperator}, nil)
	b := s.browser(t)
	if _, page := b.do(http.StatusOK, http.MethodGet, "/", ""); page != "page" {
		t.Errorf("the page is %q", page)
	}
	b.do(http.StatusUnauthorized, http.MethodGet, client.PathWhoAmI, "")
	b.do(http.StatusUnauthorized, http.MethodGet, "/metrics", "")
	b.do(http.StatusUnauthorized, http.MethodPost, client.PathSession, `{"token":"haven_abd"}`)
	b.do(http.StatusUnauthorized, http.MethodPost, client.PathSession, `{"token":""}`)
	b.do(http.StatusRequestEntityTooLarge, http.MethodPost, client.PathSession, strings.Repeat(" ", 5000))

	login := func() string {
		resp, body := b.do(http.StatusOK, http.MethodPost, client.PathSession, `{"token":"haven_abc"}`, "Sec-Fetch-Site", "same-origin")
		var who client.WhoAmI
		if err := json.Unmarshal([]byte(body), &who); err != nil || who != (client.WhoAmI{Name: "maria", Role: "operator", Via: "session"}) {
			t.Errorf("logged in as %s (%v)", body, err)
		}
		cookie, rest, _ := strings.Cut(resp.Header.Get("Set-Cookie"), ";")
		for _, want := range []string{"Path=/", "HttpOnly", "Secure", "SameSite=Strict"} {
			if !strings.Contains(rest, want) {
				t.Errorf("cookie %q lacks %s", rest, want)
			}
		}
		if !strings.HasPrefix(cookie, "__Host-") || strings.Contains(cookie, "haven_abc") {
			t.Errorf("cookie %q", cookie)
		}
		return cookie
	}
	cookie, other := login(), login()
	if _, body := b.do(http.StatusOK, http.MethodGet, client.PathWhoAmI, "", "Cookie", cookie); !strings.Contains(body, `"name":"maria"`) {
		t.Errorf("who am I: %s", body)
	}
	b.do(http.StatusOK, http.MethodPost, "/operate", "", "Cookie", cookie, "Sec-Fetch-Site", "same-origin")
	b.do(http.StatusOK, http.MethodPost, "/operate", "", "Cookie", cookie, "Origin", "https://kvm-01")
	// A page of somebody else may not use what its reader may do, whatever a browser sends.
	b.do(http.StatusForbidden, http.MethodPost, "/operate", "", "Cookie", cookie, "Sec-Fetch-Site", "cross-site")
	b.do(http.StatusForbidden, http.MethodPost, "/operate", "", "Cookie", cookie, "Sec-Fetch-Site", "same-site")
	b.do(http.StatusForbidden, http.MethodPost, "/operate", "", "Cookie", cookie, "Origin", "https://evil.example")

	resp, _ := b.do(http.StatusOK, http.MethodDelete, client.PathSession, "", "Cookie", cookie)
	if gone := resp.Header.Get("Set-Cookie"); !strings.Contains(gone, "Max-Age=0") {
		t.Errorf("the browser keeps its cookie: %q", gone)
	}
	b.do(http.StatusUnauthorized, http.MethodGet, client.PathWhoAmI, "", "Cookie", cookie)
	b.do(http.StatusOK, http.MethodGet, client.PathWhoAmI, "", "Cookie", other)
	s.tokens.set("haven_abc", api.Token{}, nil)
	b.do(http.StatusUnauthorized, http.MethodGet, client.PathWhoAmI, "", "Cookie", other)
}

// TestSessionsAreBounded: who logs in again and again loses his oldest session, and
// nobody else's.
func TestSessionsAreBounded(t *testing.T) {
	s := serve(t, nil)
	s.tokens.set("a", api.Token{Name: "a", Role: pki.RoleViewer}, nil)
	s.tokens.set("b", api.Token{Name: "b", Role: pki.RoleViewer}, nil)
	b := s.browser(t)
	login := func(token string) string {
		resp, _ := b.do(http.StatusOK, http.MethodPost, client.PathSession, `{"token":"`+token+`"}`)
		cookie, _, _ := strings.Cut(resp.Header.Get("Set-Cookie"), ";")
		return cookie
	}
	others, first := login("b"), login("a")
	second := login("a")
	for range 31 {
		login("a")
	}
	b.do(http.StatusUnauthorized, http.MethodGet, client.PathWhoAmI, "", "Cookie", first)
	b.do(http.StatusOK, http.MethodGet, client.PathWhoAmI, "", "Cookie", second)
	b.do(http.StatusOK, http.MethodGet, client.PathWhoAmI, "", "Cookie", others)
}
