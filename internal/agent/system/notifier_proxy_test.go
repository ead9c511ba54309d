package system

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// forwardProxy is an HTTP proxy that needs a password, and forwards only to one server.
type forwardProxy struct {
	server    string
	forwarded chan string // the method of each request
}

func (p forwardProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer func() { _ = client.Close() }()
	credentials, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(r.Header.Get("Proxy-Authorization"), "Basic "))
	switch {
	case string(credentials) != "haven:hunter/2":
		_, _ = fmt.Fprintf(client, "HTTP/1.1 407 Unknown user %s\r\nContent-Length: 0\r\n\r\n", credentials)
		return
	case r.Host != p.server:
		_, _ = io.WriteString(client, "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
		return
	}
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return
	}
	p.forwarded <- r.Method
	if r.Method == http.MethodConnect {
		_, _ = io.WriteString(client, "HTTP/1.1 200 Connection established\r\n\r\n")
	} else {
		_, _ = fmt.Fprintf(server, "%s %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", r.Method, r.URL.RequestURI(), r.Host)
	}
	var copying sync.WaitGroup
	copying.Go(func() { _, _ = io.Copy(client, server) })
	_, _ = io.Copy(server, client)
	_ = server.Close()
	copying.Wait()
}

func TestWebhookGoesThroughItsProxy(t *testing.T) {
	for _, tt := range []struct {
		name       string
		start      func(http.Handler) *httptest.Server
		user       string
		disallowed bool
		method     string // of the request that the proxy forwards
		problem    string
	}{
		{name: "https", start: httptest.NewTLSServer, user: "haven:hunter%2F2@", method: http.MethodConnect},
		{name: "http", start: httptest.NewServer, user: "haven:hunter%2F2@", method: http.MethodPost},
		{name: "https, wrong password", start: httptest.NewTLSServer, user: "haven:hunter3@", problem: "password in notify.webhook.chat.proxy_file"},
		{name: "http, wrong password", start: httptest.NewServer, user: "haven:hunter3@", problem: "password in notify.webhook.chat.proxy_file"},
		{name: "no password", start: httptest.NewTLSServer, problem: "the proxy answers 407"},
		{name: "disallowed", start: httptest.NewTLSServer, user: "haven:hunter%2F2@", disallowed: true, problem: "the proxy answers 403"},
		{name: "malformed", start: httptest.NewTLSServer, user: "haven:hunter/2@", problem: "percent-encode"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var arrived atomic.Bool
			chat := tt.start(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				arrived.Store(true)
				if r.URL.Path != "/"+hookID || r.Header.Get("Proxy-Authorization") != "" {
					t.Errorf("the chat got %s with %v", r.URL, r.Header)
				}
			}))
			defer chat.Close()
			rules := forwardProxy{server: chat.Listener.Addr().String(), forwarded: make(chan string, 1)}
			if tt.disallowed {
				rules.server = ""
			}
			proxy := httptest.NewServer(rules)
			defer proxy.Close()
			hook := config.Webhook{
				Name: "chat", Format: "slack", URLFile: secretFileWith(t, chat.URL+"/"+hookID),
				ProxyFile: secretFileWith(t, "http://"+tt.user+proxy.Listener.Addr().String()),
			}
			if chat.TLS != nil {
				hook.CAFile = secretFileWith(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chat.Certificate().Raw})))
			}
			problem := testWebhook(t, hook)
			if strings.Contains(problem, "hunter") || strings.Contains(problem, hookID) {
				t.Errorf("a secret is in %q", problem)
			}
			if tt.problem != "" {
				if arrived.Load() || !strings.Contains(problem, tt.problem) {
					t.Errorf("arrived: %v; got %q, want %q", arrived.Load(), problem, tt.problem)
				}
				return
			}
			if problem != "" || !arrived.Load() || len(rules.forwarded) == 0 {
				t.Fatalf("arrived: %v; forwarded: %d; %s", arrived.Load(), len(rules.forwarded), problem)
			}
			if method := <-rules.forwarded; method != tt.method {
				t.Errorf("the proxy got %s, want %s", method, tt.method)
			}
		})
	}
}

// testWebhook returns the error that 'haven notify test' would show.
func testWebhook(t *testing.T, hook config.Webhook) string {
	cfg, log := config.Default(config.ProfileNormal), slog.New(slog.DiscardHandler)
	cfg.Notify.Webhook = []config.Webhook{hook}
	n, err := NewNotifier(cfg, "kvm-01", 7, netx.Real{}, config.NewSecrets(log), prom.NewMetrics(), log)
	if err != nil {
		t.Fatal(err)
	}
	out, err := n.Test(t.Context(), hook.Name, "maria")
	if err != nil {
		t.Fatal(err)
	}
	return out[0].Error
}
