package notices

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
)

// A notice has the same ID whichever master sends it. Only a hold that a new master inherits is marked as a
// reminder.
func TestNoticesHaveStableIDs(t *testing.T) {
	fence := recovery.Notice{Kind: "fence-blocked", Alarm: true, Host: "kvm-03", Incident: "i1", Text: "the BMC does not answer"}
	hold := recovery.Notice{Kind: "hold-lasts", Alarm: true, Host: "kvm-03", Incident: "i1", Hold: haven.HoldCap, DedupKey: "power-down-cap/20261122T0458Z", Text: "held for 1m"}
	var ids [2][]string
	for i, since := range []time.Duration{time.Hour, time.Second} {
		a, n := newSender()
		a.d.Consensus.SetLeading(&consensus.Leadership{Since: time.Now().Add(-since)})
		a.Publish(fence)
		a.Publish(hold)
		if n.events[0].Reminder || n.events[1].Reminder != (i == 1) || n.events[0].Severity != notify.Critical {
			t.Errorf("master for %s: %+v", since, n.events)
		}
		for _, e := range n.events {
			ids[i] = append(ids[i], e.ID)
		}
	}
	want := []string{"fence-blocked/i1/kvm-03", "hold-lasts/i1/kvm-03/power-down-cap/20261122T0458Z"}
	if !slices.Equal(ids[0], want) || !slices.Equal(ids[1], want) {
		t.Errorf("%q", ids)
	}
	a, n := newSender()
	a.Publish(recovery.Notice{Kind: "brake-holds", Hold: haven.HoldGrace, DedupKey: "start-up-grace", Text: "a moment"})
	a.Publish(recovery.Notice{Kind: "news-of-tomorrow", Alarm: true})
	a.Publish(recovery.Notice{Kind: "held", Alarm: true, Host: "h2", Incident: "i1", Hold: haven.HoldCap, DedupKey: haven.HoldCap})
	a.Publish(recovery.Notice{Kind: "held", Alarm: true, Incident: "i1", Hold: haven.HoldMigrating, DedupKey: haven.HoldMigrating})
	for i, want := range []notify.Severity{notify.Info, notify.Warning, notify.Critical, notify.Warning} {
		if n.events[i].Severity != want {
			t.Errorf("%+v, want %s", n.events[i], want)
		}
	}
	if want := `Wait until fencing.limit allows the next one. If h2 is off, run: haven fence confirm h2`; n.events[2].Do != want {
		t.Errorf("%q, want %q", n.events[2].Do, want)
	}
}

// recorder is a notifier that records the events it is given.
type recorder struct {
	Notifier
	events []notify.Event
}

func (r *recorder) Notify(e notify.Event) { r.events = append(r.events, e) }

func newSender() (*Sender, *recorder) {
	r := &recorder{}
	return New(Deps{Log: slog.New(slog.DiscardHandler), Notifier: r, Consensus: consensus.New(consensus.Deps{})}), r
}
