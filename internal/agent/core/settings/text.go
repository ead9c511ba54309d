package settings

import (
	"errors"
	"fmt"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
)

// maxNamed bounds the hosts, keys or problems that one message names.
const maxNamed = 10

// problemsOnOneLine puts the problems of a configuration on one line.
func problemsOnOneLine(err error) string {
	e, ok := errors.AsType[*config.Error](err)
	if !ok {
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	var all []string
	for _, p := range e.Problems[:min(len(e.Problems), maxNamed)] {
		all = append(all, problemText(p))
	}
	if more := len(e.Problems) - maxNamed; more > 0 {
		all = append(all, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(all, "; ")
}

// withCauses returns an error with the text of problemsOnOneLine, and a cause for each problem of a configuration.
func withCauses(err error) error {
	var causes []client.ErrorCause
	if e, ok := errors.AsType[*config.Error](err); ok {
		for _, p := range e.Problems[:min(len(e.Problems), maxNamed)] {
			cause := client.ErrorCause{Key: p.Key, Text: p.Message, Advice: p.Advice}
			if p.Instead != "" {
				cause.Advice = ""
				cause.Fields = []string{p.Instead}
			}
			causes = append(causes, cause)
		}
	}
	return client.WithCauses(errors.New(problemsOnOneLine(err)), causes...)
}

func problemText(p config.Problem) string {
	text := p.Message
	if p.Key != "" {
		text = p.Key + ": " + text
	}
	if p.Advice != "" {
		text += " (" + p.Advice + ")"
	}
	return text
}

// clip shortens a text to one line of at most maxProblem bytes.
func clip(text string) string {
	return strings.ReplaceAll(plain.Clip(text, maxProblem), "\n", " ")
}
