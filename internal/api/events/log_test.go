package events

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// entry is one log entry of a made-up history.
type entry struct {
	generation, index uint64
	texts             []string
}

// agent is one agent's log, which may be behind the history.
type agent struct {
	log  *Log
	done int // entries
}

// follow applies the history up to somewhere. An agent that is far behind gets a copy of the
// ledger instead.
func (a *agent) follow(history []entry, to int, jump bool) {
	if jump && to > a.done {
		a.log.RecordGap(history[to-1].generation, history[to-1].index)
		a.done = to
	}
	for ; a.done < to; a.done++ {
		e := history[a.done]
		var events []ledger.Event
		for _, text := range e.texts {
			events = append(events, ledger.Event{Kind: "k", Text: text})
		}
		a.log.Add(e.generation, e.index, time.Time{}, events)
	}
}

// TestListenersMissNothing: whoever listens now here and now there, with the id of what
// came last, gets every event once and in order; or is told that there is a gap, and
// then nothing comes that is older than what was known.
func TestListenersMissNothing(t *testing.T) {
	seen := map[string]int{}
	property.Check(t, func(t *rapid.T) {
		agents := []*agent{{log: NewLog()}, {log: NewLog()}}
		history := []entry{{1, 1, []string{"1/1"}}}
		var after *ID
		var got []string // since the last gap, or since the beginning
		known := -1      // the place in the history of the latest that was got
		place := map[string]int{}
		place["1/1"] = 0
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0: // something happens
				last := history[len(history)-1]
				e := entry{generation: last.generation, index: last.index + uint64(rapid.IntRange(1, 3).Draw(t, "further"))}
				if rapid.IntRange(0, 30).Draw(t, "founded") == 0 {
					e.generation++
				}
				for i := range rapid.SampledFrom([]int{0, 1, 2, batch + 1}).Draw(t, "events") {
					text := fmt.Sprintf("%d/%d", e.index, i+1)
					place[text] = len(place)
					e.texts = append(e.texts, text)
				}
				history = append(history, e)
			case 1: // an agent hears of it
				a := agents[rapid.IntRange(0, 1).Draw(t, "agent")]
				a.follow(history, rapid.IntRange(a.done, len(history)).Draw(t, "to"), rapid.IntRange(0, 9).Draw(t, "jump") == 0)
			default: // the listener comes back, and reads some
				r := &reader{log: agents[rapid.IntRange(0, 1).Draw(t, "where")].log, from: From{After: after, Latest: MinRetained}}
				for range rapid.IntRange(1, 4).Draw(t, "pages") {
					p := r.read()
					if p.gap != nil {
						seen["gap"]++
						got, known = nil, -1
					}
					for _, e := range p.events {
						seen["event"]++
						if len(got) > 0 && place[e.Text] != known+1 || place[e.Text] <= known {
							t.Fatalf("after %v came %s", got, e.Text)
						}
						got, known = append(got, e.Text), place[e.Text]
					}
					if p.at.Generation > 0 {
						at := p.at
						after = &at
					}
				}
			}
		}
	}, func(lacks property.Lacks) {
		if seen["gap"] == 0 || seen["event"] == 0 {
			lacks("the test shows nothing: %v", seen)
		}
	})
}

// add logs one entry with n events.
func add(l *Log, index uint64, n int) {
	l.Add(1, index, time.Unix(int64(index), 0).UTC(), make([]ledger.Event, n))
}

// TestJumpIntoAnEntry: one who knows half of an entry's events, and goes on at an agent that
// got a copy of the ledger with that entry in it, is told that something is missing.
func TestJumpIntoAnEntry(t *testing.T) {
	whole, jumped := NewLog(), NewLog()
	add(whole, 3, batch+1)
	jumped.RecordGap(1, 3)
	for _, l := range []*Log{whole, jumped} {
		add(l, 4, 1)
	}
	half := (&reader{log: whole, from: From{Latest: MinRetained}}).read().at
	if half != (ID{1, 3, batch}) {
		t.Fatalf("half of the entry is up to %v", half)
	}
	if p := (&reader{log: jumped, from: From{After: &half}}).read(); p.gap == nil {
		t.Errorf("%d events follow %v as if nothing were missing", len(p.events), half)
	}
	if p := (&reader{log: whole, from: From{After: &half}}).read(); p.gap != nil || len(p.events) != 2 {
		t.Errorf("the rest is %d events, gap %v", len(p.events), p.gap)
	}
}

// TestKeepsTheLatest: the log is bounded, and who knows something older is told so.
func TestKeepsTheLatest(t *testing.T) {
	l := NewLog()
	for i := range uint64(3 * MinRetained) {
		add(l, i+1, 1)
	}
	if n := len(l.kept); n < MinRetained || n > 2*MinRetained {
		t.Errorf("%d events are kept", n)
	}
	old, fresh := &reader{log: l, from: From{After: &ID{1, 5, 1}}}, &reader{log: l, from: From{After: &ID{1, 3*MinRetained - 1, 1}}}
	if p := old.read(); p.gap == nil || !p.hasMore || p.events[0].ID != l.kept[0].id.String() {
		t.Errorf("after event 5: %+v", p.gap)
	}
	if p := fresh.read(); p.gap != nil || len(p.events) != 1 || p.events[0].At.Unix() != 3*MinRetained {
		t.Errorf("after the last but one: %+v", p)
	}
	// One who reads too slowly is told, too.
	for i := range uint64(3 * MinRetained) {
		add(l, 3*MinRetained+i+1, 1)
	}
	if p := fresh.read(); p.gap == nil {
		t.Error("events were missed and there is no gap")
	}
}

func TestParseID(t *testing.T) {
	want := ID{3, 1 << 40, 12}
	if got, err := ParseID(want.String()); err != nil || got != want {
		t.Errorf("%v, %v", got, err)
	}
	for _, s := range []string{"", "1", "1.2", "1.2.3.4", "1.2.x", "-1.2.3", "1.2.99999999999999999999", strings.Repeat("1.", 999)} {
		if _, err := ParseID(s); err == nil || len(err.Error()) > 200 {
			t.Errorf("%.20q: %v", s, err)
		}
	}
}

// parse reads server-sent events as a browser does, with the last id of each.
func parse(t *testing.T, stream []byte) (events []client.Event, last string, comments int) {
	t.Helper()
	var data string
	for lines := bufio.NewScanner(bytes.NewReader(stream)); lines.Scan(); {
		field, value, _ := strings.Cut(lines.Text(), ":")
		value = strings.TrimPrefix(value, " ")
		switch {
		case lines.Text() == "" && data != "":
			var e client.Event
			if err := json.Unmarshal([]byte(data), &e); err != nil || e.ID != last {
				t.Errorf("data %q with id %s: %v", data, last, err)
			}
			events, data = append(events, e), ""
		case field == "":
			comments++
		case field == "id":
			last = value
		case field == "data":
			data += value
		}
	}
	return events, last, comments
}

// TestStream: a quiet stream shows that it lives at least every 15 s and keeps its
// listener's place up to date; it ends after an hour.
func TestStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLog()
		var out bytes.Buffer
		latest, widest := time.Now(), time.Duration(0)
		ended := make(chan error)
		begun := time.Now()
		go func() {
			ended <- l.Stream(t.Context(), "ann", From{}, false, func(piece []byte) error {
				widest, latest = max(widest, time.Since(latest)), time.Now()
				out.Write(piece)
				return nil
			})
		}()
		synctest.Wait()
		add(l, 1, 0) // the agent gets its ledger after the listener came
		time.Sleep(time.Minute)
		add(l, 2, 2)
		synctest.Wait()
		if events, last, comments := parse(t, out.Bytes()); len(events) != 2 || last != "1.2.2" || comments < 4 {
			t.Errorf("%d events up to %s, %d comments:\n%s", len(events), last, comments, out.Bytes())
		}
		add(l, 7, 0)
		if err := <-ended; err != nil || time.Since(begun) != maxStreamDuration {
			t.Errorf("it ended after %s: %v", time.Since(begun), err)
		}
		if _, last, _ := parse(t, out.Bytes()); last != "1.7.0" || widest > 15*time.Second {
			t.Errorf("last id %s, and %s without a word", last, widest)
		}
	})
}

// TestStreamOnce: what is kept, and no more.
func TestStreamOnce(t *testing.T) {
	l := NewLog()
	for i := range uint64(2 * batch) {
		add(l, i+1, 1)
	}
	for latest, want := range map[int]int{0: 0, 3: 3, batch + 9: batch + 9, 10 * batch: 2 * batch} {
		var out bytes.Buffer
		err := l.Stream(t.Context(), "ann", From{Latest: latest}, true, func(piece []byte) error { out.Write(piece); return nil })
		if events, last, _ := parse(t, out.Bytes()); err != nil || len(events) != want || last != fmt.Sprintf("1.%d.1", 2*batch) {
			t.Errorf("latest %d: %d events up to %s, %v", latest, len(events), last, err)
		}
	}
}

// TestStreamsAreBounded: one too many is refused, and one that ends makes room. A
// listener that takes nothing more ends its stream.
func TestStreamsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLog()
		add(l, 1, 1)
		full := errors.New("full")
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, MaxStreams)
		for i := range MaxStreams {
			go func() {
				ended <- l.Stream(ctx, fmt.Sprint("p", i/MaxStreamsEach), From{}, false, func([]byte) error { return nil })
			}()
		}
		synctest.Wait()
		deaf := func([]byte) error { return full }
		if err := l.Stream(t.Context(), "ann", From{}, false, deaf); !errors.Is(err, ErrTooMany) {
			t.Errorf("stream %d: %v", MaxStreams+1, err)
		}
		if len(l.listeners) != MaxStreams/MaxStreamsEach {
			t.Errorf("%v", l.listeners)
		}
		l.removeStream("p0") // There is room, but not for everybody.
		if l.addStream("p1") || !l.addStream("p0") {
			t.Errorf("one has more than %d streams: %v", MaxStreamsEach, l.listeners)
		}
		stop()
		ends := slices.Repeat([]error{nil}, MaxStreams)
		for i := range ends {
			if err := <-ended; err != nil {
				t.Errorf("stream %d: %v", i, err)
			}
		}
		if err := l.Stream(t.Context(), "ann", From{}, false, deaf); !errors.Is(err, full) {
			t.Errorf("a listener that takes nothing: %v", err)
		}
	})
}

func TestFurtherStreamsEncodeNoEventAgain(t *testing.T) {
	l := NewLog()
	add(l, 1, batch)
	allocations := testing.AllocsPerRun(3, func() { // It runs once before it counts.
		(&reader{log: l, from: From{Latest: batch}}).read().encode(nil)
	})
	if allocations > batch/4 {
		t.Errorf("%.0f allocations for %d events", allocations, batch)
	}
}
