package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger/events"
)

func (ap *API) eventRoutes() []api.Route {
	return []api.Route{{
		Pattern: "GET " + client.PathEvents, Need: api.NeedViewer, Stream: ap.streamEvents, Answer: client.Event{},
		Summary: "Streams events from this agent's copy of the ledger, as server-sent events.",
		Query: []api.Param{
			{
				Name: "after", About: "Resume after the event with this ID. The Last-Event-ID header takes precedence.",
				Example: "1.2048.1",
			},
			{Name: "latest", About: "How many past events to send first, if no ID is given.", Example: "20"},
			{Name: "follow", About: "If false, the stream ends after the past events.", Example: "false"},
		},
	}}
}

// streamEvents streams the events derived from changes of the ledger. It needs no master.
func (ap *API) streamEvents(ctx context.Context, c *api.Call, send func([]byte) error) error {
	var from events.From
	if last := cmp.Or(c.LastEvent(), c.Query("after")); last != "" {
		id, err := events.ParseID(last)
		if err != nil {
			return api.BadRequest(err)
		}
		from.After = &id
	}
	latest, err := strconv.Atoi(cmp.Or(c.Query("latest"), "0"))
	if err != nil || latest < 0 {
		return api.BadRequest(fmt.Errorf("latest %.30q: want a number of events", c.Query("latest")))
	}
	from.Latest = latest
	follow, err := strconv.ParseBool(cmp.Or(c.Query("follow"), "true"))
	if err != nil {
		return api.BadRequest(fmt.Errorf("follow %.30q: want true or false", c.Query("follow")))
	}
	err = ap.d.Consensus.Events.Stream(ctx, c.By, from, !follow, send)
	if errors.Is(err, events.ErrTooMany) {
		return &client.Error{Problem: client.Problem{Title: "too many listeners", Status: http.StatusServiceUnavailable, Detail: err.Error()}}
	}
	return err
}
