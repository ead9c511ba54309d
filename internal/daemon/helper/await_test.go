package helper

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// stoppingGuest runs for a minute. libvirt does not answer in the last half of that, as during a save.
type stoppingGuest struct{ began time.Time }

func (g stoppingGuest) Poll(context.Context) (haven.Inventory, error) {
	switch since := time.Since(g.began); {
	case since < 30*time.Second:
		return haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "db", State: haven.VMRunning}}}, nil
	case since < time.Minute:
		return haven.Inventory{}, haven.ErrUnavailable
	}
	return haven.Inventory{Complete: true}, nil
}

func TestHelperWaitsForTheLastGuest(t *testing.T) {
	for limit, want := range map[time.Duration]bool{50 * time.Second: false, 2 * time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			guest := stoppingGuest{began: time.Now()}
			live := config.NewLive(config.Default(config.ProfileNormal))
			uptime := func() time.Duration { return time.Since(guest.began) }
			b := must.Value(NewHeartbeats(live, "h1", "boot", guest, uptime, nil, slog.New(slog.DiscardHandler)))(t)
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if got := b.AwaitNoVMs(ctx); got != want || uptime() != min(limit, time.Minute) {
				t.Errorf("with a limit of %s: %t after %s", limit, got, uptime())
			}
		})
	}
}
