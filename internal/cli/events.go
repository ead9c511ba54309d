package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// reconnectDelay is the pause before a lost event stream is reopened.
const reconnectDelay = time.Second

func (a *app) events() *cobra.Command {
	cmd := &cobra.Command{
		Use: "events", Short: "Show recent events, or follow new ones", Args: cobra.NoArgs,
		Long: `Show the ledger's recent events, oldest first, in UTC.
--follow keeps printing until interrupted, also across a restart of the agent.
With -o json, each event is one line.`,
		Example: "  haven events\n  haven events --follow\n  haven events --since 1.2048.1 -o json",
	}
	to := a.addTargetFlags(cmd)
	follow := cmd.Flags().BoolP("follow", "f", false, "keep printing new events")
	since := cmd.Flags().String("since", "", "show only events after the one with this `id`")
	latest := cmd.Flags().Int("latest", 20, "number of recent events to show first")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *latest < 0 {
			return usagef("--latest %d: want 0 or more", *latest)
		}
		s, err := to.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		q := client.EventQuery{After: *since, Latest: *latest, Follow: *follow}
		if !*follow {
			_, err := s.client.Events(s.ctx, s.host, q, a.showEvent)
			return s.explainIfError(err)
		}
		return a.followEvents(cmd.Context(), s, q, a.showEvent)
	}
	return cmd
}

// explainIfError is like explainError, but accepts a nil error.
func (s *session) explainIfError(err error) error {
	if err == nil {
		return nil
	}
	return s.explainError(err)
}

// followEvents calls each for every event until ctx ends. It reconnects if the stream is lost, but fails if the agent
// refuses the request or the stream has never worked.
func (a *app) followEvents(ctx context.Context, s *session, q client.EventQuery, each func(client.Event) error) error {
	for heard := false; ; {
		last, err := s.client.Events(ctx, s.host, q, each)
		_, refused := errors.AsType[*client.Error](err)
		lost := err != nil && last != q.After // This attempt received events, so the loss is new.
		heard = heard || last != q.After
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && (refused || !heard):
			return s.explainError(err)
		case lost:
			a.warnf("lost the connection to the agent; reconnecting: %s", s.explainError(err))
		}
		q.After = last
		if !sleep.For(ctx, reconnectDelay) {
			return nil
		}
	}
}

// showEvent writes one event.
func (a *app) showEvent(e client.Event) error {
	switch {
	case a.json():
		data, err := json.Marshal(e)
		if err != nil {
			return fmt.Errorf("encode event: %w", err)
		}
		a.printf("%s\n", data)
	case e.Kind == client.EventGap:
		a.warnf("some events were missed: the agent no longer has them")
	default:
		a.printHanging(fmt.Sprintf("%s  %-16s ", e.At.UTC().Format("01-02 15:04:05"), e.Kind), e.Message)
	}
	return nil
}
