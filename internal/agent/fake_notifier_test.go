package agent

import (
	"context"

	"github.com/haven-ha/haven/internal/notify"
)

// fakeNotifier is a notifier that records the events it is given.
type fakeNotifier struct{ events []notify.Event }

func (n *fakeNotifier) Notify(e notify.Event) { n.events = append(n.events, e) }
func (n *fakeNotifier) Test(context.Context, string, string) ([]notify.Outcome, error) {
	return nil, notify.ErrNoTarget
}
func (n *fakeNotifier) Run(ctx context.Context) { <-ctx.Done() }
