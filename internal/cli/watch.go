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
	// watchEvery is how old what a watch shows may be when no event says that there is
	// something new, and watchRest how long it rests at least.
	watchEvery = 3 * time.Second
	watchRest  = 200 * time.Millisecond
	// watchEvents is how many of the latest events a watch shows.
	watchEvents = 5
)

// watch shows the status again and again until the context ends. Only the first answer
// must come: later ones may fail, and that is shown.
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
	listener.Go(func() { listen(ctx, s, news) })
	v := watchView{a: a, screen: a.terminal(), verbose: verbose}
	for first := true; ctx.Err() == nil; first = false {
		doc, err := s.again(ctx, to.timeout).get("/v1/status")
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

// again is the same conversation with a new timeout. It need not be closed.
func (s *session) again(ctx context.Context, timeout time.Duration) *session {
	next := *s
	next.ctx, next.cancel = context.WithTimeout(ctx, timeout)
	context.AfterFunc(next.ctx, next.cancel)
	return &next
}

// listen passes events on. What has no room is dropped: one is enough to look again.
func listen(ctx context.Context, s *session, news chan<- client.Event) {
	q := client.EventQuery{Latest: watchEvents, Follow: true}
	for ctx.Err() == nil {
		// Without a stream the watch looks every few seconds all the same.
		last, _ := s.client.Events(ctx, s.host, q, func(e client.Event) error {
			select {
			case news <- e:
			default:
			}
			return nil
		})
		q.After = last
		sleep.For(ctx, comeBack)
	}
}

// watchView is what a watch has shown.
type watchView struct {
	a       *app
	screen  bool
	verbose bool
	events  []client.Event
	said    string
}

// wait returns when there may be something new.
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
				timer.Reset(watchRest) // events come in flocks
			}
		}
	}
}

// show redraws the screen. Where there is none it writes a line when something is
// different, or every document for programs.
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
	now := v.a.Now().UTC().Format(clock)
	if !v.screen {
		line := st.Sentence
		if len(st.Summaries) > 0 && st.Summaries[0].Of != "readiness" && !strings.Contains(line, st.Summaries[0].Title) {
			line += " " + severityLabel(st.Summaries[0]) + st.Summaries[0].Title + "."
		}
		if line != v.said {
			v.a.hanging(now+"  ", line)
		}
		v.said = line
		return nil
	}
	var page bytes.Buffer
	on := *v.a
	on.Stdout = &page
	if failed != nil {
		on.wrapped("", st.Sentence)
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
	// From the top, each line to its end, and nothing of before below: it does not flicker.
	v.a.printf("\x1b[H%s\x1b[J", strings.ReplaceAll(page.String(), "\n", "\x1b[K\n"))
	return nil
}

// terminal says whether the output is a screen on which something can be redrawn.
func (a *app) terminal() bool {
	f, ok := a.Stdout.(*os.File)
	if !ok || a.Getenv("TERM") == "" || a.Getenv("TERM") == "dumb" {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
