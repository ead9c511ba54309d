package fencing

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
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

// KeyError is the error of a device whose public key is not the pinned one.
type KeyError struct {
	// Pin is the SHA-256 of the key that it has, in hexadecimal.
	Pin string
}

func (e *KeyError) Error() string { return "its public key does not match the pin: it has " + e.Pin }

// UnlistedAddressError is the error of a storage device on a host that reaches the storage from an address
// which its settings do not list. A cut of that host would miss the address. It wraps [ErrUnfit].
type UnlistedAddressError struct {
	// Source is the host's address, and Server that of the storage.
	Source, Server netip.Addr
}

func (e *UnlistedAddressError) Error() string {
	return fmt.Sprintf("%v: this host reaches the storage at %s from %s, which a cut would miss; list each host's address on that network in its storage_addresses",
		ErrUnfit, e.Server, e.Source)
}

func (e *UnlistedAddressError) Unwrap() error { return ErrUnfit }

// PresentedPin returns the pin of the [KeyError] in err, or "" if there is none.
func PresentedPin(err error) string {
	if e, ok := errors.AsType[*KeyError](err); ok {
		return e.Pin
	}
	return ""
}

// NewKeyAdvice is [Failure.Advice] for a [KeyError]. It ends with the command, or with the new value
// if the settings are in files.
func NewKeyAdvice(device, pin string, inFiles bool) string {
	const check = "A new certificate or firmware can change a BMC's key, but another machine may also have its address. If you trust the new key, "
	key := "fencing.devices." + device + ".redfish.pin"
	if inFiles {
		return check + "change hosts.{host}." + key + " in haven.yaml on every host to " + pin
	}
	return check + "run: haven config set " + key + "=" + pin + " --host {host}"
}

// Explain describes a driver's error to an operator. Of a BMCError it keeps the address, the kind
// of failure and the cause, and drops the calls that led there.
func Explain(err error) string {
	bmc, ok := errors.AsType[*BMCError](err)
	if !ok || failurePhrases[FailureOf(err)] == "" {
		return plain.Error(err)
	}
	return "the BMC at " + bmc.Address + " " + describe(err)
}

// failurePhrases completes a sentence about a device, for each kind of failure. It is never modified.
var failurePhrases = map[Failure]string{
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
	return cmp.Or(failurePhrases[FailureOf(err)], "failed") + causeOf(err)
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
	if strings.HasPrefix(cause, "(") && strings.HasSuffix(cause, ")") {
		return " " + cause
	}
	return " (" + cause + ")"
}

// describeWithdrawn completes a sentence about a device whose power-off was no longer permitted.
func describeWithdrawn(err error) string {
	return "had not reported off when Haven withdrew the power-off" + causeOf(err)
}
