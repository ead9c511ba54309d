package peer

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
)

// ShortError returns a short text for the common errors of a call, and the full text for others.
func ShortError(err error) string {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "it did not answer in time"
	case errors.Is(err, haven.ErrNotFound):
		return "its agent is too old for this check"
	}
	return err.Error()
}
