package agent

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
)

// listener is a notifier that only listens.
type listener struct {
	mu     sync.Mutex
	events []notify.Event
}

func (h *listener) Notify(e notify.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, e)
}

func (h *listener) Test(context.Context, string, string) ([]notify.Outcome, error) { return nil, nil }
func (h *listener) Run(ctx context.Context)                                        { <-ctx.Done() }

// TestReload: a reload takes up new secrets and gossip keys without a restart, and
// what is bad leaves the old in use, with an error in the log and a notice that
// holds no secret.
func TestReload(t *testing.T) {
	d := parts(t, 61)
	var log bytes.Buffer
	people := &listener{}
	d.Log, d.Notifier = slog.New(slog.NewTextHandler(&log, nil)), people
	dir := t.TempDir()
	write := func(name string, lines ...string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	one, two := d.GossipKeys[0], cluster.Key(bytes.Repeat([]byte{7}, 32))
	text := func(k cluster.Key) string { return base64.StdEncoding.EncodeToString(k) }
	password, keys := write("bmc", "first-secret"), write("gossip", text(one))
	d.Secrets = config.NewSecrets(d.Log)
	d.RereadGossipKeys = func() ([]cluster.Key, error) { return keyring.LoadGossipKeys(keys) }
	a, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	defer func() { _ = a.Run(ended) }()

	bmc := d.Secrets.File(password)
	if got := a.Reload(nil); len(got) != 0 {
		t.Fatal(got)
	}
	write("bmc", "second-secret")
	write("gossip", text(one), text(two))
	if got := a.Reload(nil); len(got) != 0 {
		t.Fatal(got)
	}
	if got, err := bmc.Text(); got != "second-secret" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if len(a.power.Reloaded) != 1 {
		t.Error("devices are not tested anew")
	}
	<-a.power.Reloaded
	if got, want := fmt.Sprint(a.consensus.Gossip.Keys()), fmt.Sprint([]cluster.KeyInfo{{ID: one.ID(), Primary: true}, {ID: two.ID()}}); got != want {
		t.Errorf("keys %s, want %s", got, want)
	}
	if len(people.events) != 0 {
		t.Errorf("people were told of good reloads: %+v", people.events)
	}

	write("bmc", "third-secret", "and a second line")
	write("gossip", text(bytes.Repeat([]byte{8}, 32)))
	if len(a.power.Reloaded) != 0 {
		t.Error("devices are tested anew although nothing changed")
	}
	got := a.Reload(errors.New("haven.yaml:3: is not a known key"))
	if len(got) != 3 || !errors.Is(got[1], config.ErrSecret) || !errors.Is(got[2], cluster.ErrKeyTooNew) {
		t.Errorf("%q", got)
	}
	if got, err := bmc.Text(); got != "second-secret" || err != nil {
		t.Errorf("a bad file took the old secret away: %q, %v", got, err)
	}
	if len(a.consensus.Gossip.Keys()) != 2 {
		t.Errorf("keys %v", a.consensus.Gossip.Keys())
	}
	if len(people.events) != 1 || people.events[0].Kind != notify.KindReloadBad || people.events[0].Host != d.Host || !strings.Contains(people.events[0].Text, "bmc") {
		t.Errorf("%+v", people.events)
	}
	all := log.String() + fmt.Sprint(people.events)
	for _, s := range []string{"first-secret", "second-secret", "third-secret", text(one), text(two)} {
		if strings.Contains(all, s) {
			t.Errorf("%s was told: %s", s, all)
		}
	}
	if strings.Count(log.String(), "level=ERROR") != 3 {
		t.Error(log.String())
	}
}
