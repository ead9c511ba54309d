package ledger

import (
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
)

// ErrRejected is returned when a command does not fit the state. The state is
// unchanged. A command that was applied before is not rejected.
var ErrRejected = errors.New(oldRejected)

// rejection is an ErrRejected with its reason. old is the same reason as older versions word it.
type rejection struct{ reason, old string }

func (r rejection) Error() string { return ErrRejected.Error() + ": " + r.reason }
func (rejection) Unwrap() error   { return ErrRejected }

// reject returns a rejection. Lower ledger levels store its text, so use reworded to change it.
func reject(format string, args ...any) error { return rejectReworded(format, format, args...) }

// rejectReworded returns a rejection whose wording has changed. old is the earlier format, which the audit log
// still stores below rewordedTextLevel, so that agents of all versions have the same state.
func rejectReworded(old, format string, args ...any) error {
	return rejection{reason: fmt.Sprintf(format, args...), old: fmt.Sprintf(old, args...)}
}

// Reason returns why the ledger rejected a command, or the text of any other error.
func Reason(err error) string {
	if r, ok := errors.AsType[rejection](err); ok {
		return r.reason
	}
	return err.Error()
}

func notRegistered(host haven.HostID) error {
	return rejectReworded(oldNotRegistered, "%s has never joined the cluster", host)
}
