package config

import (
	"fmt"
	"io"

	"github.com/haven-ha/haven/internal/plain"
)

// Report is the result of a check. "havend --check --json" prints it for the haven tool.
type Report struct {
	File     string
	Problems []Problem
	Warnings []Problem
}

// Inspect runs Examine and returns its findings as a Report. If there are no problems and start is not
// nil, it calls start and adds each of the joined errors that start returns. start should perform the
// program's start-up without opening ports. Inspect fails only if the file cannot be read.
func Inspect(path string, start func(*Config) error, opts ...Option) (Report, error) {
	c, problems, warnings, err := Examine(path, opts...)
	r := Report{File: path, Problems: problems, Warnings: warnings}
	switch {
	case err != nil || len(problems) > 0 || start == nil:
	case c.NeedsCredentials() != nil:
		r.Warn("the start-up was not tested, because it needs systemd credentials", "run the check with the unit's credentials: systemd-run --pipe -p LoadCredential=NAME:PATH havend --check")
	default:
		r.fail(start(c))
	}
	return r, err
}

// Warn adds a warning that is not about one line of the file.
func (r *Report) Warn(message, advice string) {
	r.Warnings = append(r.Warnings, Problem{File: r.File, Message: message, Advice: advice})
}

func (r *Report) fail(err error) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, part := range joined.Unwrap() {
			r.fail(part)
		}
	} else if err != nil {
		r.Problems = append(r.Problems, Problem{File: r.File, Message: err.Error()})
	}
}

// Print writes the report for people, and returns its ExitCode.
func (r *Report) Print(w io.Writer) int {
	writeProblems(w, "error", r.Problems)
	writeProblems(w, "warning", r.Warnings)
	fmt.Fprintf(w, "%s: %s, %s\n", r.File, plain.Count(len(r.Problems), "error"), plain.Count(len(r.Warnings), "warning"))
	return r.ExitCode()
}

// ExitCode is 1 if the report has errors, and otherwise 0.
func (r *Report) ExitCode() int { return min(len(r.Problems), 1) }
