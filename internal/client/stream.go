package client

import (
	"bufio"
	"cmp"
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

// eventSilence is how long a stream may be idle before it counts as lost. Agents send a keep-alive every 10 s.
const eventSilence = 30 * time.Second

// ErrStreamIdle is returned when an open stream stops delivering both events and keep-alives.
var ErrStreamIdle = errors.New("the agent stopped sending events")

// EventQuery selects the events to stream.
type EventQuery struct {
	After  string // resume after this event ID; if empty, Latest applies
	Latest int    // number of past events to send first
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

// Events calls each for every event that an agent streams, until the stream ends or each returns an
// error. A normal end of the stream is not an error. last is the ID after which to resume, at any
// agent.
func (c *Client) Events(ctx context.Context, host haven.HostID, q EventQuery, each func(Event) error) (last string, err error) {
	last = q.After
	err = c.eventLines(ctx, host, q, ForwardedCaller{}, func(line string) error {
		field, value, _ := strings.Cut(line, ": ")
		switch field {
		case "id":
			last = cmp.Or(value, last)
		case "data": // an agent puts an event on one line
			var e Event
			if err := json.Unmarshal([]byte(value), &e); err != nil {
				return fmt.Errorf("decode event of %s: %w", host, err)
			}
			return each(e)
		}
		return nil
	})
	return last, err
}

// RelayEvents reads an agent's stream in an operator's name, and passes it to send unchanged.
// Each piece is a whole event or a comment, so a stream that breaks leaves no half event behind.
func (c *Client) RelayEvents(ctx context.Context, host haven.HostID, q EventQuery, who ForwardedCaller, send func([]byte) error) error {
	var piece []byte
	return c.eventLines(ctx, host, q, who, func(line string) error {
		piece = append(append(piece, line...), '\n')
		if len(piece) > 2*MaxSmallBytes {
			return fmt.Errorf("an event of %s is longer than %d bytes", host, 2*MaxSmallBytes)
		}
		if line != "" && line[0] != ':' {
			return nil
		}
		whole := piece
		piece = nil
		return send(whole)
	})
}

// eventLines calls each with every line of an agent's stream of events.
func (c *Client) eventLines(ctx context.Context, host haven.HostID, q EventQuery, who ForwardedCaller, each func(string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(eventSilence, func() { cancel(ErrStreamIdle) })
	defer silence.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base(host)+q.path(), http.NoBody)
	if err != nil {
		return fmt.Errorf("make request %s: %w", PathEvents, err)
	}
	who.set(req.Header)
	resp, err := c.http.Do(req)
	if err != nil {
		return fmt.Errorf("listen to events at %s: %w", host, errors.Join(context.Cause(ctx), unwrapURL(err)))
	}
	defer func() { _ = resp.Body.Close() }() // The result is already known.
	if resp.StatusCode != http.StatusOK {
		data, _ := io.ReadAll(io.LimitReader(resp.Body, MaxSmallBytes)) // The status suffices if the body cannot be read.
		return fmt.Errorf("listen to events at %s: %w", host, errorOf(resp, data))
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, MaxSmallBytes)
	for lines.Scan() {
		silence.Reset(eventSilence)
		if err := each(lines.Text()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("listen to events at %s: %w", host, errors.Join(context.Cause(ctx), err))
	}
	return nil
}
