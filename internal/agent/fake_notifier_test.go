package agent

import (
	"context"

	"github.com/haven-ha/haven/internal/notify"
)

// noted is a notifier that records the events it is given.
type noted struct{ events []notify.Event }

func (n *noted) Notify(e notify.Event) { n.events = append(n.events, e) }
func (n *noted) Test(context.Context, string, string) ([]notify.Outcome, error) {
	return nil, notify.ErrNoTarget
}
func (n *noted) Run(ctx context.Context) { <-ctx.Done() }
