package detect

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/watch/detect/isolation"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs"
)

// P3: an agent without a master reports its own isolation or loss of quorum, but only once that has lasted. At a
// cold start the other hosts appear a moment later.
func TestAgentNotifiesOfItsOwnState(t *testing.T) {
	n, log := &selfEvents{}, slog.New(slog.DiscardHandler)
	a := New(Deps{
		Config: config.NewLive(config.Default(config.ProfileNormal)), Host: "kvm-01", Log: log, Throttle: obs.NewThrottle(),
		Notices: notices.New(notices.Deps{Log: log, Notifier: n}), ViewLease: func() *client.LeaseView { return nil },
	})
	start := time.Date(2026, 11, 22, 5, 0, 0, 0, time.UTC)
	last := &SelfView{}
	for i, tt := range []struct {
		name     string
		state    isolation.State
		since    time.Duration // how long the state has lasted
		noQuorum bool
		want     []string
	}{
		{"no peer yet", isolation.Isolated, 2 * time.Second, false, nil},
		{"the peers appeared", isolation.Connected, 0, false, nil},
		{"a moment alone", isolation.Undetermined, 0, false, nil},
		{"isolated for a moment", isolation.Isolated, 9 * time.Second, false, nil},
		{"isolated", isolation.Isolated, 10 * time.Second, false, []string{notify.KindIsolated}},
		{"still", isolation.Isolated, time.Minute, false, nil},
		{"its network works again", isolation.Partitioned, time.Minute, false, []string{notify.KindCutOff}},
		{"still", isolation.Partitioned, time.Hour, false, nil},
		{"back", isolation.Connected, 0, false, []string{notify.KindRejoined}},
		{"still", isolation.Connected, time.Minute, false, nil},
		{"no quorum", isolation.Connected, time.Minute, true, []string{notify.KindNoQuorum}},
		{"still", isolation.Connected, time.Minute, true, nil},
		{"quorum again", isolation.Connected, time.Minute, false, []string{notify.KindQuorum}},
	} {
		now := start.Add(time.Duration(i) * time.Hour)
		v := &SelfView{State: tt.state, Since: now.Add(-tt.since), Why: "no answer"}
		if tt.noQuorum {
			v.NoQuorumSince, v.votes = start, "1 of 3 voters"
		}
		a.SelfCheck.notifySelf(now, v, last)
		last = v
		var kinds []string
		for _, e := range n.events {
			kinds = append(kinds, e.Kind)
			if e.Host != "kvm-01" || e.Text == "" || e.ID == "" {
				t.Errorf("%s: %+v", tt.name, e)
			}
		}
		n.events = nil
		if !slices.Equal(kinds, tt.want) {
			t.Errorf("%d, %s: %v, want %v", i, tt.name, kinds, tt.want)
		}
	}
}

func TestOwnNotificationsSayWhatTheLeaseDoesToTheVMs(t *testing.T) {
	const (
		untouched = " Haven stops none of its VMs, unless their isolation policy says so."
		mayExpire = " If it cannot write to a store either, its storage lease expires, and its VMs on NFS stall until a master is back."
		expired   = " Its storage lease has expired, so its VMs on NFS are stalled until a master is back, and may be restarted on other hosts."
		isolated  = "kvm-01 is isolated: no answer."
	)
	closed := &client.LeaseView{InForce: true, ClosedFor: 1}
	for _, tt := range []struct {
		state isolation.State
		lease *client.LeaseView
		want  string
	}{
		{isolation.Isolated, nil, isolated + untouched},
		{isolation.Isolated, &client.LeaseView{}, isolated + untouched},
		{isolation.Isolated, &client.LeaseView{InForce: true}, isolated + untouched + mayExpire},
		{isolation.Isolated, closed, isolated + expired},
		{isolation.Isolated, &client.LeaseView{InForce: true, Revoked: true}, isolated + " Its storage lease is revoked, so it resets itself."},
		{isolation.Partitioned, closed, "kvm-01 is cut off from the other hosts, or they are down: no answer." + expired},
	} {
		n, log, now := &selfEvents{}, slog.New(slog.DiscardHandler), time.Unix(1000, 0)
		a := New(Deps{
			Config: config.NewLive(config.Default(config.ProfileNormal)), Host: "kvm-01", Log: log, Throttle: obs.NewThrottle(),
			Notices: notices.New(notices.Deps{Log: log, Notifier: n}), ViewLease: func() *client.LeaseView { return tt.lease },
		})
		a.SelfCheck.notifySelf(now, &SelfView{State: tt.state, Since: now.Add(-time.Minute), Why: "no answer"}, &SelfView{})
		if len(n.events) != 1 || n.events[0].Text != tt.want {
			t.Errorf("got %+v, want %q", n.events, tt.want)
		}
	}
}

// selfEvents is a notifier that records the events it is given.
type selfEvents struct {
	notices.Notifier
	events []notify.Event
}

func (r *selfEvents) Notify(e notify.Event) { r.events = append(r.events, e) }
