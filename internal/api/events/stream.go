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
	// MaxStreams is how many listen at one agent at once.
	MaxStreams = 100
	// MaxStreamsEach is how many of them one person, or program, has.
	MaxStreamsEach = 20
	// quietFor is after how long without an event a stream shows that it lives.
	quietFor = 10 * time.Second
	// streamLife is how long a stream lasts. Who comes back misses nothing, and has to
	// show anew that it may listen.
	streamLife = time.Hour
	// retry is what browsers are told to wait before they come back.
	retry = time.Second
)

// ErrTooMany is returned when too many listen already, or one of them too often.
var ErrTooMany = errors.New("too many listen to events at this agent already, or this listener has too many streams")

// Stream sends events as server-sent events until the context ends, send fails, or the
// listener is to come back. With once it ends when all that is kept was sent.
func (l *Log) Stream(ctx context.Context, by string, from From, once bool, send func([]byte) error) error {
	if !l.listen(by) {
		return ErrTooMany
	}
	defer l.leave(by)
	ctx, cancel := context.WithTimeout(ctx, streamLife)
	defer cancel()
	quiet := time.NewTicker(quietFor)
	defer quiet.Stop()
	r := &reader{log: l, from: from}
	piece := fmt.Appendf(nil, "retry: %d\n", retry.Milliseconds())
	for {
		p := r.read()
		if piece = p.encode(piece); len(piece) > 0 {
			if err := send(piece); err != nil {
				return err
			}
			quiet.Reset(quietFor)
		}
		piece = nil
		switch {
		case p.rest:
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

// listen takes a place for one more stream, if there is one.
func (l *Log) listen(by string) bool {
	l.listening.Lock()
	defer l.listening.Unlock()
	if l.streams >= MaxStreams || l.listeners[by] >= MaxStreamsEach {
		return false
	}
	l.streams++
	l.listeners[by]++
	return true
}

func (l *Log) leave(by string) {
	l.listening.Lock()
	defer l.listening.Unlock()
	l.streams--
	if l.listeners[by]--; l.listeners[by] == 0 {
		delete(l.listeners, by)
	}
}

// encode adds the page to a piece that was begun. A piece without an event tells the
// place alone: a browser keeps it for when it comes back.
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
		piece = encode(piece, e)
	}
	return piece
}

func encode(piece []byte, e client.Event) []byte {
	data, err := json.Marshal(e)
	if err != nil { // a time before year 0: no listener can do anything with it
		return piece
	}
	return fmt.Appendf(piece, "id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Kind, data)
}
