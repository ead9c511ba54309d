package api

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

// oneToken knows the token "secret".
type oneToken struct{}

func (oneToken) Token(_ context.Context, hash TokenHash) (Token, error) {
	if hash == HashToken("secret") {
		return Token{Name: "maria", Role: pki.RoleViewer}, nil
	}
	return Token{}, haven.ErrNotFound
}

// FuzzHeaders: without a certificate, nobody is let in but with the very token, whatever
// the headers say; and nobody becomes more than the token allows.
func FuzzHeaders(f *testing.F) {
	f.Add("Bearer secret", "", "")
	f.Add("bearer secret", "__Host-haven=secret", "x;admin")
	f.Add("Basic c2VjcmV0", "__Host-haven=\"", ";")
	f.Add("Bearer ", "", "kvm-01;admin")
	answer := func(_ context.Context, c *Call) (any, error) {
		return client.WhoAmI{Name: c.Name, Role: string(c.Role), Via: string(c.Via)}, nil
	}
	h := Handler(Config{Cluster: "prod-a", Sessions: NewSessions(oneToken{}), Log: slog.New(slog.DiscardHandler), Routes: []Route{
		{Pattern: "GET /look", Access: AccessViewer, Serve: answer}, {Pattern: "GET /do", Access: AccessOperator, Serve: answer}, {Pattern: "GET /host", Access: AccessHost, Serve: answer},
	}})
	var from [4]byte
	f.Fuzz(func(t *testing.T, authorization, cookie, behalf string) {
		binary.BigEndian.PutUint32(from[:], binary.BigEndian.Uint32(from[:])+1) // who guesses so much would be refused
		for _, path := range []string{"/look", "/do", "/host"} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
			r.TLS, r.RemoteAddr = &tls.ConnectionState{}, netip.AddrPortFrom(netip.AddrFrom4(from), 1000).String()
			r.Header["Authorization"], r.Header["Cookie"] = []string{authorization}, []string{cookie}
			r.Header.Set(client.HeaderOnBehalf, behalf)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			scheme, secret, _ := strings.Cut(authorization, " ")
			want := http.StatusUnauthorized
			if strings.EqualFold(scheme, "bearer") && secret == "secret" {
				want = map[string]int{"/look": http.StatusOK, "/do": http.StatusForbidden, "/host": http.StatusForbidden}[path]
			}
			if w.Code != want || !json.Valid(w.Body.Bytes()) {
				t.Fatalf("%s with %q, %q, %q: %d %s, want %d", path, authorization, cookie, behalf, w.Code, w.Body, want)
			}
		}
	})
}
