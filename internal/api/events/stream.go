package events

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

const (
	// MaxStreams limits the concurrent streams of one agent.
	MaxStreams = 100
	// MaxStreamsEach limits the concurrent streams of one caller.
	MaxStreamsEach = 20
	// keepAliveInterval is how long a stream may be idle before a keep-alive comment is sent.
	keepAliveInterval = 10 * time.Second
	// maxStreamDuration limits how long a stream lasts. The client then authenticates again, and resumes
	// without losing events.
	maxStreamDuration = time.Hour
	// retry is the reconnection delay that browsers are asked to use.
	retry = time.Second
)

// ErrTooMany is returned when MaxStreams or MaxStreamsEach is reached.
var ErrTooMany = errors.New("too many listen to events at this agent already, or this listener has too many streams")

// Stream sends server-sent events to the caller named by until ctx ends, send fails, or an hour has
// passed. If once is set, it returns after sending the buffered events.
func (l *Log) Stream(ctx context.Context, by string, from From, once bool, send func([]byte) error) error {
	if !l.addStream(by) {
		return ErrTooMany
	}
	defer l.removeStream(by)
	ctx, cancel := context.WithTimeout(ctx, maxStreamDuration)
	defer cancel()
	quiet := time.NewTicker(keepAliveInterval)
	defer quiet.Stop()
	r := &reader{log: l, from: from}
	piece := fmt.Appendf(nil, "retry: %d\n", retry.Milliseconds())
	for {
		p := r.read()
		if piece = p.encode(piece); len(piece) > 0 {
			if err := send(piece); err != nil {
				return err
			}
			quiet.Reset(keepAliveInterval)
		}
		piece = nil
		switch {
		case p.hasMore:
			continue
		case once:
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.more:
		case <-quiet.C:
			piece = []byte(": nothing new\n")
		}
	}
}

// addStream registers a new stream, and returns false if a limit is reached.
func (l *Log) addStream(by string) bool {
	l.listening.Lock()
	defer l.listening.Unlock()
	if l.streams >= MaxStreams || l.listeners[by] >= MaxStreamsEach {
		return false
	}
	l.streams++
	l.listeners[by]++
	return true
}

func (l *Log) removeStream(by string) {
	l.listening.Lock()
	defer l.listening.Unlock()
	l.streams--
	if l.listeners[by]--; l.listeners[by] == 0 {
		delete(l.listeners, by)
	}
}

// encode appends the page to piece. If piece has content but the page is empty, it appends only the
// current ID, from which a browser resumes after reconnecting.
func (p page) encode(piece []byte) []byte {
	if len(piece) > 0 && p.gap == nil && len(p.events) == 0 {
		if p.at.Generation > 0 {
			piece = fmt.Appendf(piece, "id: %s\n", p.at)
		}
		return append(piece, '\n')
	}
	if p.gap != nil {
		piece = encode(piece, client.Event{ID: p.gap.String(), At: time.Now(), Kind: client.EventGap, Text: "events were missed: read everything again", Message: "Some events were missed"})
	}
	for _, e := range p.events {
		piece = append(piece, e.encode()...)
	}
	return piece
}

func encode(piece []byte, e client.Event) []byte {
	data, err := json.Marshal(e)
	if err != nil { // Only an out-of-range time causes this, and clients could not use it.
		return piece
	}
	return fmt.Appendf(piece, "id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Kind, data)
}
