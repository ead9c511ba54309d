package agent

import (
	"context"
	"log/slog"

	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs"
)

// noted is a notifier that records the events it is given.
type noted struct{ events []notify.Event }

func (n *noted) Notify(e notify.Event) { n.events = append(n.events, e) }
func (n *noted) Test(context.Context, string, string) ([]notify.Outcome, error) {
	return nil, notify.ErrNoTarget
}
func (n *noted) Run(ctx context.Context) { <-ctx.Done() }

func telling() (*Agent, *noted) {
	n := &noted{}
	return unopened(Deps{Host: "kvm-01", Notifier: n}, func(part *Agent) {
		part.log = slog.New(slog.DiscardHandler)
		part.quiet = obs.NewThrottle()
	}, func(part *Agent) {
		part.notices.NoticeCount = notices.NewNoticeCounter(nil)
		part.notices.Kinds = notify.NewCatalogue()
		part.power.Readings = power.NewReadings(nil)
	}), n
}
