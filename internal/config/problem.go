package config

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

// Problem is an error or a warning about the configuration.
type Problem struct {
	File    string
	Line    int    // counted from 1; 0 for a problem of the host or of Settings
	Column  int    // counted from 1, in characters
	Key     string // dotted path of the key, e.g. "heartbeat.interval"; empty for the file as a whole
	Message string // what is wrong
	Advice  string // what to do about it
	Excerpt string // the source line, with possible secrets redacted
	// Instead is the key that Advice tells to set in place of Key, if there is one.
	Instead string `json:",omitempty"`
}

// String renders the problem on up to four lines, without a line break at the end.
func (p Problem) String() string {
	var b strings.Builder
	if p.Line > 0 {
		fmt.Fprintf(&b, "%s:%d:%d: ", p.File, p.Line, p.Column)
	}
	if p.Key != "" {
		fmt.Fprintf(&b, "%s: ", p.Key)
	}
	b.WriteString(p.Message)
	if p.Excerpt != "" {
		number := fmt.Sprintf("%5d", p.Line)
		fmt.Fprintf(&b, "\n%s | %s", number, p.Excerpt)
		if before := firstRunes(p.Excerpt, p.Column-1); !strings.Contains(p.Excerpt, redacted) {
			fmt.Fprintf(&b, "\n%s | %s^", strings.Repeat(" ", len(number)), blank(before))
		}
	}
	if p.Advice != "" {
		fmt.Fprintf(&b, "\n      → %s", p.Advice)
	}
	return b.String()
}

func firstRunes(s string, n int) string {
	for i := range s {
		if n <= 0 {
			return s[:i]
		}
		n--
	}
	return s
}

// blank replaces everything except tabs with spaces, to align the caret below an excerpt.
func blank(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\t' {
			return r
		}
		return ' '
	}, s)
}

// Error is returned for an invalid configuration. It holds the errors and warnings in file order.
type Error struct {
	Problems []Problem
	Warnings []Problem

	cause error
}

// Unwrap returns ErrNoSettings or ErrCacheDamaged if that is the problem, and otherwise nil.
func (e *Error) Unwrap() error { return e.cause }

// Error formats all problems, each starting on a new line.
func (e *Error) Error() string {
	lines := make([]string, 0, len(e.Problems))
	for _, p := range e.Problems {
		lines = append(lines, p.String())
	}
	return strings.Join(lines, "\n")
}

func sortProblems(ps []Problem) {
	slices.SortStableFunc(ps, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column), cmp.Compare(a.Key, b.Key))
	})
}

// maxProblems is how many errors, and how many warnings, are shown.
const maxProblems = 100

// capProblems replaces the end of a long sorted list by a count.
func capProblems(ps []Problem, noun string) []Problem {
	if len(ps) <= maxProblems {
		return ps
	}
	next := ps[maxProblems]
	return append(slices.Clone(ps[:maxProblems]), Problem{
		File: next.File, Line: next.Line, Column: next.Column + 1,
		Message: plain.Count(len(ps)-maxProblems, "more "+noun) + " not shown", Advice: "fix those above, and check again",
	})
}

// writeProblems prints each problem prefixed with word, which is "error" or "warning".
func writeProblems(w io.Writer, word string, ps []Problem) {
	for _, p := range ps {
		fmt.Fprintf(w, "%s: %s\n", word, p)
	}
}

// source is the text of a file and the position of each key in it.
type source struct {
	name      string
	lines     []string
	notText   bool // the file is not text, and lines is one empty line
	positions map[string]pos

	options options
	managed *managed // nil if the configuration comes from the file alone

	mu       sync.Mutex
	excerpts map[int]string // by line: one line may have thousands of problems
}

type pos struct{ line, column int }

func newSource(name string, data []byte) *source {
	text, err := fileform.YAML(data)
	lines := strings.Split(string(text), "\n")
	return &source{name: name, lines: lines, notText: err != nil, positions: map[string]pos{}, excerpts: map[int]string{}}
}

// withoutPositions returns a copy of s without the recorded key positions.
func (s *source) withoutPositions() *source {
	return &source{name: s.name, lines: s.lines, options: s.options, positions: map[string]pos{}, excerpts: map[int]string{}}
}

const (
	// settingsLine is the first of the artificial line numbers given to keys of Settings. No file is that long.
	settingsLine = 1 << 24
	// settingsFile is the File of a problem in Settings.
	settingsFile = "cluster settings"
)

// positionOf returns the position at which to report a problem: that of the first key that is in the file,
// or else of the closest section that encloses keys[0], or else the zero position.
func (s *source) positionOf(keys ...string) pos {
	for _, k := range keys {
		if p, ok := s.positions[k]; ok {
			return p
		}
	}
	if len(keys) > 0 {
		for k := keys[0]; strings.Contains(k, "."); {
			k = k[:strings.LastIndexByte(k, '.')]
			if p, ok := s.positions[k]; ok {
				return p
			}
		}
	}
	return pos{}
}

// problem returns a Problem at a position. The zero position refers to the whole file.
func (s *source) problem(at pos, key, message, advice string) Problem {
	key, message = withoutURLSecrets(key), withoutURLSecrets(message)
	if at.line >= settingsLine || (at.line == 0 && s.managed != nil) {
		p := Problem{File: settingsFile, Key: key, Message: message, Advice: advice}
		if IsLocal(key) && s.name != "" {
			p.File = s.name
		}
		return p
	}
	p := Problem{File: s.name, Line: 1, Column: 1, Key: key, Message: message, Advice: advice}
	if at.line > 0 {
		p.Line, p.Column = min(at.line, len(s.lines)), max(at.column, 1)
		s.mu.Lock()
		defer s.mu.Unlock()
		if _, ok := s.excerpts[p.Line]; !ok {
			s.excerpts[p.Line] = s.excerptOf(p.Line)
		}
		p.Excerpt = s.excerpts[p.Line]
	}
	return p
}

// firstInvalid finds the first line with a control character.
func (s *source) firstInvalid() pos {
	for i, line := range s.lines {
		if strings.ContainsFunc(line, func(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\r' }) {
			return pos{i + 1, 1}
		}
	}
	return pos{1, 1}
}
