package fencing

import (
	"cmp"
	"errors"
	"strings"

	"github.com/haven-ha/haven/internal/plain"
)

// BMCError is the error of a call to a BMC.
type BMCError struct {
	Address string
	Err     error
}

func (e *BMCError) Error() string { return e.Err.Error() }
func (e *BMCError) Unwrap() error { return e.Err }

// Explain describes a driver's error to an operator. Of a BMCError it keeps the address, the kind
// of failure and the cause, and drops the calls that led there.
func Explain(err error) string {
	bmc, ok := errors.AsType[*BMCError](err)
	if !ok || predicates[FailureOf(err)] == "" {
		return plain.Error(err)
	}
	return "the BMC at " + bmc.Address + " " + describe(err)
}

// predicates completes a sentence about a device, for each kind of failure. It is never modified.
var predicates = map[Failure]string{
	FailureAuth:        "refused the credentials",
	FailurePrivilege:   "does not give this account the privilege to switch power",
	FailureUnreachable: "does not answer",
	FailureBusy:        "is busy",
	FailureUnsupported: "cannot be used",
	FailureRejected:    "rejected the command",
	FailureNoState:     "reports neither on nor off",
	FailureUnfit:       "fails its self-test",
}

// describe completes a sentence about a device whose driver returned err.
func describe(err error) string {
	return cmp.Or(predicates[FailureOf(err)], "failed") + causeOf(err)
}

// causeOf returns, in parentheses, what err adds to the error of its kind.
func causeOf(err error) string {
	kind, cause := FailureOf(err), plain.Error(err)
	if sentinel := kind.Err(); sentinel != nil {
		if _, rest, found := strings.Cut(cause, sentinel.Error()); found {
			cause = strings.TrimLeft(rest, ":; ")
		}
	}
	if kind == FailureUnreachable { // The links before the last name system calls.
		cause = plain.Cause(cause)
	}
	if cause == "" {
		return ""
	}
	return " (" + cause + ")"
}

// withdrawn completes a sentence about a device whose power-off was no longer permitted.
func withdrawn(err error) string {
	return "had not reported off when Haven withdrew the power-off" + causeOf(err)
}
