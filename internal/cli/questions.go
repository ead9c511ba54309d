package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/haven-ha/haven/internal/config"
)

// questions prompts on the terminal for missing values, if allowed is set. It keeps the first error in err,
// and asks nothing after that.
type questions struct {
	ctx         context.Context
	a           *app
	interactive bool
	err         error
}

// maxAttempts is how often a question is asked before the command gives up.
const maxAttempts = 3

// askIfEmpty asks for a value that is empty. missing is the usage error if there is no answer.
func (q *questions) askIfEmpty(value *string, question, missing string) {
	for range maxAttempts {
		if *value != "" || q.err != nil || !q.interactive {
			break
		}
		*value, q.err = q.a.Terminal.Line(q.ctx, question+": ")
		*value = strings.TrimSpace(*value)
	}
	if *value == "" && q.err == nil {
		q.err = usagef("%s", missing)
	}
}

// password prompts for a password. It needs no second entry, because the BMC test finds a typing error
// before anything is written.
func (q *questions) password(question, missing string) config.Secret {
	var text string
	switch {
	case q.err != nil:
	case !q.interactive:
		q.err = usagef("%s", missing)
	default:
		if text, q.err = q.a.Terminal.Password(q.ctx, question+": "); q.err == nil && text == "" {
			q.err = errors.New("the password is empty")
		}
	}
	return config.NewSecret(text)
}
