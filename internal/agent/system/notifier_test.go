package system

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// Notifications are counted by target and outcome. The count of drops never decreases.
func TestNotificationsAreCounted(t *testing.T) {
	m := prom.NewMetrics()
	n := notices.NewMeter(m)
	n.Sent("ops")
	n.Failed("ops")
	n.Queued("ops", 3, 2)
	n.Queued("ops", 1, 5)
	n.Queued("nms", 0, 0)
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
	for _, want := range []string{
		`haven_notifications_sent_total{target="ops"} 1`, `haven_notifications_failed_total{target="ops"} 1`,
		`haven_notifications_dropped_total{target="ops"} 5`, `haven_notifications_queued{target="ops"} 1`, `haven_notifications_queued{target="nms"} 0`,
	} {
		if !strings.Contains(w.Body.String(), want+"\n") {
			t.Errorf("%s is not shown", want)
		}
	}
}

func TestNotifierHasOneTargetForEachEntry(t *testing.T) {
	cfg := config.Default(config.ProfileNormal)
	build := func() (notices.Notifier, error) {
		return NewNotifier(cfg, "kvm-01", 7, netx.Real{}, config.NewSecrets(slog.New(slog.DiscardHandler)), prom.NewMetrics(), slog.New(slog.DiscardHandler))
	}
	empty, err := build()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := empty.Test(t.Context(), "", "maria"); !errors.Is(err, notify.ErrNoTarget) {
		t.Errorf("without targets: %v", err)
	}
	dir := t.TempDir()
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte("long-enough-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg.Notify.Email = []config.Email{{Name: "ops", Server: "127.0.0.1", Port: 1, TLS: "starttls", Auth: "auto", From: "a@example.org", To: []string{"b@example.org"}, Username: "haven", PasswordFile: secret}}
	cfg.Notify.SNMP = []config.SNMP{{Name: "nms", Address: "127.0.0.1", Port: 1, Version: "v3", Auth: "sha256", Privacy: "aes128", Username: "haven", AuthPasswordFile: secret, PrivacyPasswordFile: secret}}
	cfg.Notify.Webhook = []config.Webhook{{Name: "chat", URL: "http://127.0.0.1:1/"}}
	n, err := build()
	if err != nil {
		t.Fatal(err)
	}
	out, err := n.Test(t.Context(), "", "maria")
	if err != nil || len(out) != 3 || out[0].Error == "" || out[2].Error == "" {
		t.Errorf("%+v, %v", out, err)
	}
	cfg.Notify.Webhook[0].CAFile = filepath.Join(dir, "absent")
	if _, err := build(); err == nil || !strings.Contains(err.Error(), "notification target chat") {
		t.Errorf("%v", err)
	}
	if err := n.(notifier).Configure(cfg.Notify); err == nil {
		t.Error("the new settings are accepted")
	}
	if out, err := n.Test(t.Context(), "chat", "maria"); err != nil || !strings.Contains(out[0].Error, "absent") {
		t.Errorf("the test of a target that cannot be built gives %+v, %v", out, err)
	}
}

func TestChatGetsBriefEventsOneASecond(t *testing.T) {
	posted := make(chan string, 3)
	chat := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		posted <- string(body)
	}))
	defer chat.Close()
	cfg, log := config.Default(config.ProfileNormal), slog.New(slog.DiscardHandler)
	cfg.Notify.Webhook = []config.Webhook{{Name: "chat", Format: "text", URL: chat.URL}}
	n, err := NewNotifier(cfg, "kvm-01", 7, netx.Real{}, config.NewSecrets(log), prom.NewMetrics(), log)
	if err != nil {
		t.Fatal(err)
	}
	n.Notify(notify.Event{Kind: "fencing", Text: "a step", Audience: notify.OnlyDetailed})
	n.Notify(notify.Event{Kind: "incident-opened", Text: "the beginning", Audience: notify.OnlyBrief})
	n.Notify(notify.Event{Kind: "incident-closed", Text: "the end"})
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	begun := time.Now()
	running.Go(func() { n.Run(ctx) })
	for _, want := range []string{"the beginning", "the end"} {
		select {
		case got := <-posted:
			if !strings.Contains(got, "What happened: "+want) {
				t.Errorf("got %q, want %s", got, want)
			}
		case <-ctx.Done():
			t.Fatalf("%s was not sent", want)
		}
	}
	if took := time.Since(begun); took < time.Second {
		t.Errorf("two messages were sent within %s", took)
	}
}
