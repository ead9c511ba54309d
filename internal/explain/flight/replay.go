package flight

import (
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/haven-ha/haven/detector"
)

// Round is one recorded step, evaluated again.
type Round struct {
	*Step
	Line int
	// Output is what the detector concludes with the recorded settings.
	Output *detector.Output
	// Other is what it concludes with other settings, if any were given.
	Other *detector.Output
	// Differs describes how the output differs from the recorded one, or is empty.
	Differs string
}

// Summary is the result of a replay.
type Summary struct {
	Steps   uint64
	Blocks  int
	Differ  uint64 // steps with a different output, and blocks with a different initial state
	Where   string // the first of them
	Checked bool   // all codes and numbers of each step were compared, not only verdicts and holds
	Gaps    []GapAt
	End     string // why the recording ended; empty if it has no end marker
	// Stopped is why the rest of the recording could not be read: ErrTruncated or a
	// LineError. All that came before it was replayed.
	Stopped error
}

// GapAt is a gap before a given line.
type GapAt struct {
	Line int
	Gap
}

// Replay runs a recording through the detector with the recorded settings and, if other is not nil,
// also with those. It calls visit for each step, and stops if that fails.
func Replay(r *Reader, other *detector.Config, visit func(Round) error) (Summary, error) {
	p := player{r: r, other: other, sum: Summary{Checked: r.Header.Output == outputTypeChecksum() && len(r.Unknown) == 0}}
	for {
		ev, err := r.Next()
		if errors.Is(err, io.EOF) {
			if p.sum.End == "" {
				p.sum.Stopped = ErrTruncated
			}
			return p.sum, nil
		}
		if err != nil {
			p.sum.Stopped = err
			return p.sum, nil
		}
		if err := p.take(ev, visit); err != nil {
			return p.sum, err
		}
	}
}

type player struct {
	r              *Reader
	other          *detector.Config
	sum            Summary
	m, alternative *detector.Machine
	next           uint64
}

func (p *player) take(ev Event, visit func(Round) error) error {
	switch {
	case ev.Block != nil:
		return p.start(ev)
	case ev.Gap != nil:
		p.sum.Gaps = appendGap(p.sum.Gaps, GapAt{ev.Line, *ev.Gap})
	case ev.Lost != nil:
		p.sum.Gaps = appendGap(p.sum.Gaps, GapAt{ev.Line, Gap{uint64(max(0, ev.Lost.Steps)), "could not be written: " + ev.Lost.Why}})
	case ev.End != nil:
		p.sum.End = ev.End.Why
	case ev.Step != nil:
		return visit(p.step(ev))
	}
	return nil
}

// maxGaps limits the gaps listed in a Summary.
const maxGaps = 1000

func appendGap(all []GapAt, g GapAt) []GapAt {
	if len(all) < maxGaps {
		all = append(all, g)
	}
	return all
}

// start begins a block. After a gap it restores the recorded state; otherwise the replayed state must
// equal it. The detector with other settings keeps its own state.
func (p *player) start(ev Event) error {
	p.sum.Blocks++
	if p.m == nil || ev.Block.First != p.next {
		m, err := detector.Restore(ev.Block.Judge, ev.Block.State)
		if err != nil {
			return &LineError{1, fmt.Errorf("the recorded settings cannot be used: %w", err)}
		}
		p.m = m
	} else if (p.sum.Checked || p.r.Header.Output == legacyTypeChecksum) && !reflect.DeepEqual(normalizeSnapshot(p.m.Snapshot()), normalizeSnapshot(ev.Block.State)) {
		p.differs(fmt.Sprintf("line %d: the detector's state before step %d", ev.Line, ev.Block.First))
	}
	if err := p.m.SetConfig(ev.Block.Judge); err != nil {
		return &LineError{ev.Line, fmt.Errorf("the recorded settings cannot be used: %w", err)}
	}
	if p.other != nil && p.alternative == nil {
		m, err := detector.Restore(*p.other, ev.Block.State)
		if err != nil {
			return fmt.Errorf("the other settings cannot be used: %w", err)
		}
		p.alternative = m
	}
	p.next = ev.Block.First
	return nil
}

// normalizeSnapshot makes snapshots comparable. It clears the text of holds, and the difference between empty and
// nil lists, which a file does not preserve.
func normalizeSnapshot(s detector.Snapshot) detector.Snapshot {
	m, err := detector.Restore(detector.Normal(), s)
	if err != nil {
		return s
	}
	s = m.Snapshot()
	dropText := func(h *detector.Hold) {
		h.Detail = ""
		h.Is = ""
		h.May = ""
		h.Release = ""
	}
	for i := range s.Holds {
		dropText(&s.Holds[i])
	}
	for i := range s.Hosts {
		dropText(&s.Hosts[i].Hold)
		dropText(&s.Hosts[i].Quarantine)
	}
	return s
}

func (p *player) differs(where string) {
	p.sum.Differ++
	if p.sum.Where == "" {
		p.sum.Where = where
	}
}

func (p *player) step(ev Event) Round {
	s := ev.Step
	out := p.m.Step(s.At, s.Input)
	round := Round{Step: s, Line: ev.Line, Output: &out}
	if p.alternative != nil {
		other := p.alternative.Step(s.At, s.Input)
		round.Other = &other
	}
	p.sum.Steps++
	p.next = s.N + 1
	round.Differs = compare(s, &out, p.sum.Checked)
	if round.Differs != "" {
		p.differs(fmt.Sprintf("line %d, step %d: %s", ev.Line, s.N, round.Differs))
	}
	return round
}

// compare describes how an output differs from the recorded one, or returns "".
func compare(s *Step, out *detector.Output, whole bool) string {
	for i := range out.Hosts {
		got := decisionOf(&out.Hosts[i])
		want, known := s.decisions[string(got.Host)]
		if !known || got != want {
			return fmt.Sprintf("%s is %s, was recorded as %s", got.Host, got, want)
		}
	}
	if got := fmt.Sprintf("%016x", outputChecksum(out)); whole && got != s.sum {
		return fmt.Sprintf("the verdicts are the same, but some evidence or number is not (%s, was %s)", got, s.sum)
	}
	return ""
}

func (m mark) String() string {
	s := string(m.Verdict)
	if s == "" {
		s = "not evaluated"
	}
	if m.Hold != "" {
		s += " held by " + m.Hold
	}
	if m.Suspected {
		s += ", suspected"
	}
	if m.Fence {
		s += ", to be fenced"
	}
	return s
}
