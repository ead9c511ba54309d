package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/events"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

func (ap *API) eventRoutes() []api.Route {
	return []api.Route{{
		Pattern: "GET " + client.PathEvents, Access: api.AccessViewer, Stream: ap.streamEvents, Answer: client.Event{},
		Summary: "Streams the ledger's events, as server-sent events.",
		Query: []api.Param{
			{
				Name: "after", Description: "Resume after the event with this ID. The Last-Event-ID header takes precedence.",
				Example: "1.2048.1",
			},
			{Name: "latest", Description: "How many past events to send first, if no ID is given.", Example: "20"},
			{Name: "follow", Description: "If false, the stream ends after the past events.", Example: "false"},
		},
	}}
}

const (
	// sourceGrace is how long a stream continues after eventSource has changed. The source changes briefly
	// during an election, which should not end the streams that voters serve.
	sourceGrace = 5 * time.Second
	// retryMaster is how long events are streamed from the local ledger copy if the master did not answer. The
	// stream then ends, and the master is tried again when the client reconnects.
	retryMaster = 30 * time.Second
)

// streamEvents streams the events derived from changes of the ledger. An agent that does not
// replicate the ledger relays the master's stream, and falls back to its own copy.
func (ap *API) streamEvents(ctx context.Context, c *api.Call, send func([]byte) error) error {
	q, from, err := eventQuery(c)
	if err != nil {
		return api.BadRequest(err)
	}
	source := ap.eventSource()
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	if q.Follow {
		watcher.Go(func() {
			defer cancel() // The listener reconnects, and misses nothing.
			ap.awaitOtherSource(ctx, source)
		})
	}
	if source != "" && c.From == "" {
		if answered, err := ap.relayEvents(ctx, source, q, c, send); answered {
			return err
		}
		defer time.AfterFunc(retryMaster, cancel).Stop()
	}
	if !q.Follow && ap.d.Ledger.Generation() == 0 {
		return ap.audit.noLedgerError()
	}
	err = ap.d.Consensus.Events.Stream(ctx, c.By, from, !q.Follow, send)
	if errors.Is(err, events.ErrTooMany) {
		return &client.Error{Title: "too many listeners", Status: http.StatusServiceUnavailable, Detail: err.Error()}
	}
	return err
}

// eventQuery parses a request's parameters. q is for relaying it to the master, and from is the starting
// point in the local event log.
func eventQuery(c *api.Call) (q client.EventQuery, from events.From, err error) {
	if q.After = cmp.Or(c.LastEvent(), c.Query("after")); q.After != "" {
		id, err := events.ParseID(q.After)
		if err != nil {
			return q, from, err
		}
		from.After = &id
	}
	if q.Latest, err = strconv.Atoi(cmp.Or(c.Query("latest"), "0")); err != nil || q.Latest < 0 {
		return q, from, fmt.Errorf("latest %.30q: want a number of events", c.Query("latest"))
	}
	from.Latest = q.Latest
	if q.Follow, err = strconv.ParseBool(cmp.Or(c.Query("follow"), "true")); err != nil {
		return q, from, fmt.Errorf("follow %.30q: want true or false", c.Query("follow"))
	}
	return q, from, nil
}

// eventSource returns the host whose event stream this agent should relay, or "" to use the local ledger
// copy. It returns the master if this agent knows the master only from gossip, because the agent then
// receives no Raft log entries.
func (ap *API) eventSource() haven.HostID {
	master, _ := ap.d.Consensus.Master()
	if master == ap.d.Host || ap.d.Consensus.Election.Leader().Host != "" {
		return ""
	}
	return master
}

// awaitOtherSource returns when eventSource has differed from source for sourceGrace, or ctx ends.
func (ap *API) awaitOtherSource(ctx context.Context, source haven.HostID) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for same := time.Now(); time.Since(same) < sourceGrace; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if ap.eventSource() == source {
			same = time.Now()
		}
	}
}

// relayEvents passes the master's stream on. It reports whether the master answered, if only with a refusal.
func (ap *API) relayEvents(ctx context.Context, master haven.HostID, q client.EventQuery, c *api.Call, send func([]byte) error) (answered bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	unanswered := time.AfterFunc(peer.OperatorTimeout, cancel)
	defer unanswered.Stop()
	err = ap.d.Client.RelayEvents(ctx, master, q, callerIdentity(c), func(piece []byte) error {
		answered = true
		unanswered.Stop()
		return send(piece)
	})
	if _, refused := errors.AsType[*client.Error](err); refused || answered {
		return true, err
	}
	ap.d.Log.Debug("cannot relay the master's events", "master", master, "error", err)
	return false, nil
}
