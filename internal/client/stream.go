package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// eventSilence is after how long without a word a stream counts as lost: agents say
// something every 10 s.
const eventSilence = 30 * time.Second

// ErrSilent is returned when a stream that is open says nothing any more.
var ErrSilent = errors.New("the agent stopped sending events")

// EventQuery says which events are wanted.
type EventQuery struct {
	After  string // the id of the last that is known; empty: Latest counts
	Latest int    // how many of the latest come first
	Follow bool   // whether to wait for more
}

func (q EventQuery) path() string {
	v := url.Values{"follow": {strconv.FormatBool(q.Follow)}}
	if q.After != "" {
		v.Set("after", q.After)
	}
	if q.Latest > 0 {
		v.Set("latest", strconv.Itoa(q.Latest))
	}
	return PathEvents + "?" + v.Encode()
}

// Events calls each with every event that an agent streams, until the stream ends, which
// is no error, or each returns one. Last is from where on to ask again, at any agent.
func (c *Client) Events(ctx context.Context, host haven.HostID, q EventQuery, each func(Event) error) (last string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(eventSilence, func() { cancel(ErrSilent) })
	defer silence.Stop()
	last = q.After
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base(host)+q.path(), http.NoBody)
	if err != nil {
		return last, fmt.Errorf("make request %s: %w", PathEvents, err)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return last, fmt.Errorf("listen to events at %s: %w", host, errors.Join(context.Cause(ctx), unwrapURL(err)))
	}
	defer func() { _ = resp.Body.Close() }() // the stream has ended, or nobody wants more of it
	if resp.StatusCode != http.StatusOK {
		data, _ := io.ReadAll(io.LimitReader(resp.Body, MaxSmallBytes)) // the status says enough
		return last, fmt.Errorf("listen to events at %s: %w", host, errorOf(resp, data))
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, MaxSmallBytes)
	for lines.Scan() {
		silence.Reset(eventSilence)
		field, value, _ := strings.Cut(lines.Text(), ": ")
		switch field {
		case "id":
			if value != "" {
				last = value
			}
		case "data": // an agent puts an event on one line
			var e Event
			if err := json.Unmarshal([]byte(value), &e); err != nil {
				return last, fmt.Errorf("decode event of %s: %w", host, err)
			}
			if err := each(e); err != nil {
				return last, err
			}
		}
	}
	if err := lines.Err(); err != nil {
		return last, fmt.Errorf("listen to events at %s: %w", host, errors.Join(context.Cause(ctx), err))
	}
	return last, nil
}
