package system

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// pipeNetwork leads every connection to its own listener, in memory, so that a test can use virtual time.
type pipeNetwork struct {
	netx.Stack
	conns  chan net.Conn
	closed chan struct{}
}

func (p pipeNetwork) DialContext(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	p.conns <- server
	return client, nil
}

func (p pipeNetwork) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipeNetwork) Close() error { close(p.closed); return nil }
func (pipeNetwork) Addr() net.Addr { return &net.TCPAddr{} }

const hookID = "k8hr5secret9hook"

func secretFileWith(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// runChat runs a notifier whose only target is a chat server with the handler serve.
func runChat(t *testing.T, serve http.HandlerFunc) notices.Notifier {
	network := pipeNetwork{conns: make(chan net.Conn, 1), closed: make(chan struct{})}
	cfg, log := config.Default(config.ProfileNormal), slog.New(slog.DiscardHandler)
	cfg.Notify.Webhook = []config.Webhook{{Name: "chat", Format: "slack", URLFile: secretFileWith(t, "http://127.0.0.1/hooks/"+hookID)}}
	n, err := NewNotifier(cfg, "kvm-01", 7, network, config.NewSecrets(log), prom.NewMetrics(), log)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		serve(w, r)
	})}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(network) })
	running.Go(func() { n.Run(t.Context()) })
	t.Cleanup(func() { _ = server.Close(); running.Wait() })
	return n
}

// Mattermost answers 400 if it cannot look up the webhook, for whatever reason, and quotes the webhook's ID.
func TestMessageOutlastsAnOutageOfMattermostsDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		repaired, delivered := time.Now().Add(time.Hour), make(chan time.Time, 1)
		n := runChat(t, func(w http.ResponseWriter, _ *http.Request) {
			if time.Now().After(repaired) {
				delivered <- time.Now()
				return
			}
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprintf(w, `{"id":"web.incoming_webhook.general.app_error","message":"cannot handle webhook %s","status_code":400}`, hookID)
		})
		out, err := n.Test(t.Context(), "chat", "maria")
		if err != nil || !strings.Contains(out[0].Error, "URL in notify.webhook.chat.url_file") || strings.Contains(out[0].Error, hookID) {
			t.Errorf("the test says %+v, %v", out, err)
		}
		n.Notify(notify.Event{Kind: "action-required"})
		select {
		case <-delivered:
		case <-time.After(time.Until(repaired) + time.Minute):
			t.Error("the message did not arrive within a minute of the repair")
		}
	})
}

// Discord can give Retry-After in milliseconds.
func TestChatIsSilentForAtMostAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tried := make(chan struct{}, 1)
		n := runChat(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "1850")
			w.WriteHeader(http.StatusTooManyRequests)
			tried <- struct{}{}
		})
		n.Notify(notify.Event{Kind: "action-required"})
		<-tried
		for range 10 {
			last := time.Now()
			<-tried
			if silence := time.Since(last); silence != time.Minute {
				t.Errorf("the next attempt came after %s", silence)
			}
		}
	})
}
