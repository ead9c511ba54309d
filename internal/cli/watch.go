package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// watchEvery is the refresh interval while no events arrive. watchDebounce is the delay between an event and the
	// refresh.
	watchEvery    = 3 * time.Second
	watchDebounce = 200 * time.Millisecond
	// watchEvents is how many of the latest events a watch shows.
	watchEvents = 5
)

// watch prints the status repeatedly until ctx ends. It fails if the first request fails; later errors are only
// displayed.
func (a *app) watch(ctx context.Context, to *target, verbose bool) error {
	s, err := to.dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	ctx, cancel := context.WithCancel(ctx)
	news := make(chan client.Event, 64)
	var listener sync.WaitGroup
	defer listener.Wait()
	defer cancel()
	listener.Go(func() { forwardEvents(ctx, s, news) })
	v := watchView{a: a, screen: a.canRedraw(), verbose: verbose}
	for first := true; ctx.Err() == nil; first = false {
		doc, err := s.withTimeout(ctx, to.timeout).get("/v1/status")
		if err != nil && first && ctx.Err() == nil {
			return err
		}
		if ctx.Err() == nil {
			if err := v.show(doc, err); err != nil {
				return err
			}
		}
		v.wait(ctx, news)
	}
	return nil
}

// withTimeout returns a copy of the session with a new timeout. The copy need not be closed.
func (s *session) withTimeout(ctx context.Context, timeout time.Duration) *session {
	next := *s
	next.ctx, next.cancel = context.WithTimeout(ctx, timeout)
	context.AfterFunc(next.ctx, next.cancel)
	return &next
}

// forwardEvents sends events to the channel until ctx ends. It drops them if the channel is full, because one is enough
// to trigger a refresh.
func forwardEvents(ctx context.Context, s *session, news chan<- client.Event) {
	q := client.EventQuery{Latest: watchEvents, Follow: true}
	for ctx.Err() == nil {
		// The error is ignored: without events, the status is still refreshed every few seconds.
		last, _ := s.client.Events(ctx, s.host, q, func(e client.Event) error {
			select {
			case news <- e:
			default:
			}
			return nil
		})
		q.After = last
		sleep.For(ctx, reconnectDelay)
	}
}

// watchView is the display state of a watch.
type watchView struct {
	a        *app
	screen   bool
	verbose  bool
	events   []client.Event
	lastLine string
}

// wait collects events until the next refresh is due.
func (v *watchView) wait(ctx context.Context, news <-chan client.Event) {
	timer := time.NewTimer(watchEvery)
	defer timer.Stop()
	for soon := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			return
		case e := <-news:
			if e.Kind != client.EventGap {
				v.events = append(v.events, e)
				v.events = v.events[max(0, len(v.events)-watchEvents):]
			}
			if !soon {
				soon = true
				timer.Reset(watchDebounce) // Events arrive in bursts.
			}
		}
	}
}

// show redraws the screen. Without a terminal it prints a line for each change, and with JSON output every
// document.
func (v *watchView) show(doc json.RawMessage, failed error) error {
	if v.a.json() {
		if failed != nil {
			v.a.warnf("%s", failed)
			return nil
		}
		v.a.printRaw(doc)
		return nil
	}
	var st client.Status
	if failed == nil {
		var err error
		if st, err = decode[client.Status](doc); err != nil {
			return err
		}
	} else {
		st.Sentence = "No answer: " + failed.Error()
	}
	now := v.a.Now().UTC().Format(timestampLayout)
	if !v.screen {
		line := st.Sentence
		if len(st.Summaries) > 0 && st.Summaries[0].Of != "readiness" && !strings.Contains(line, st.Summaries[0].Title) {
			line += " " + severityLabel(st.Summaries[0]) + st.Summaries[0].Title + "."
		}
		if line != v.lastLine {
			v.a.printHanging(now+"  ", line)
		}
		v.lastLine = line
		return nil
	}
	var page bytes.Buffer
	on := *v.a
	on.Stdout = &page
	if failed != nil {
		on.printWrapped("", st.Sentence)
	} else {
		on.showStatus(st, v.verbose)
	}
	on.printf("\n")
	for _, e := range v.events {
		if err := on.showEvent(e); err != nil {
			return err
		}
	}
	on.printf("\n%s, until you press Ctrl-C\n", now)
	// Overwrite from the top, clearing the rest of each line and of the screen. Clearing first would flicker.
	v.a.printf("\x1b[H%s\x1b[J", strings.ReplaceAll(page.String(), "\n", "\x1b[K\n"))
	return nil
}

// canRedraw reports whether standard output is a terminal that supports redrawing.
func (a *app) canRedraw() bool {
	f, ok := a.Stdout.(*os.File)
	if !ok || a.Getenv("TERM") == "" || a.Getenv("TERM") == "dumb" {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
