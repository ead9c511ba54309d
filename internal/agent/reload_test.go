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

// lockedRecorder is a notifier that records events from several goroutines.
type lockedRecorder struct {
	mu     sync.Mutex
	events []notify.Event
}

func (h *lockedRecorder) Notify(e notify.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, e)
}

func (h *lockedRecorder) Test(context.Context, string, string) ([]notify.Outcome, error) {
	return nil, nil
}
func (h *lockedRecorder) Run(ctx context.Context) { <-ctx.Done() }

// A reload applies new secrets and gossip keys without a restart. An invalid file leaves the old value in use, and
// causes a log error and a notice without the secret.
func TestReloadAppliesValidSecretsAndKeepsOldOnesOtherwise(t *testing.T) {
	d := newDeps(t, 61)
	var log bytes.Buffer
	notifier := &lockedRecorder{}
	d.Log, d.Notifier = slog.New(slog.NewTextHandler(&log, nil)), notifier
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
		t.Error("devices are not tested again")
	}
	<-a.power.Reloaded
	if got, want := fmt.Sprint(a.consensus.Gossip.Keys()), fmt.Sprint([]cluster.KeyInfo{{ID: one.ID(), Primary: true}, {ID: two.ID()}}); got != want {
		t.Errorf("keys %s, want %s", got, want)
	}
	if len(notifier.events) != 0 {
		t.Errorf("successful reloads sent notices: %+v", notifier.events)
	}

	write("bmc", "third-secret", "and a second line")
	write("gossip", text(bytes.Repeat([]byte{8}, 32)))
	if len(a.power.Reloaded) != 0 {
		t.Error("devices are tested again although nothing changed")
	}
	got := a.Reload(errors.New("haven.yaml:3: is not a known key"))
	if len(got) != 3 || !errors.Is(got[1], config.ErrSecret) || !errors.Is(got[2], cluster.ErrKeyTooNew) {
		t.Errorf("%q", got)
	}
	if got, err := bmc.Text(); got != "second-secret" || err != nil {
		t.Errorf("an invalid file replaced the old secret: %q, %v", got, err)
	}
	if len(a.consensus.Gossip.Keys()) != 2 {
		t.Errorf("keys %v", a.consensus.Gossip.Keys())
	}
	if len(notifier.events) != 1 || notifier.events[0].Kind != notify.KindReloadBad || notifier.events[0].Host != d.Host || !strings.Contains(notifier.events[0].Text, "bmc") {
		t.Errorf("%+v", notifier.events)
	}
	all := log.String() + fmt.Sprint(notifier.events)
	for _, s := range []string{"first-secret", "second-secret", "third-secret", text(one), text(two)} {
		if strings.Contains(all, s) {
			t.Errorf("%s was leaked: %s", s, all)
		}
	}
	if strings.Count(log.String(), "level=ERROR") != 3 {
		t.Error(log.String())
	}
}
