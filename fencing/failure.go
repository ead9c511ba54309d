package fencing

import "errors"

// Failure classifies a driver's error, for display and for the API.
type Failure string

// The kinds of failures. FailureNone means success.
const (
	FailureNone         Failure = ""
	FailureAuth         Failure = "auth"          // wrong user name or password
	FailurePrivilege    Failure = "privilege"     // the account may not switch power
	FailureUnreachable  Failure = "unreachable"   // no answer
	FailureBusy         Failure = "busy"          // the device has no free session, or is starting
	FailureUnsupported  Failure = "unsupported"   // the device does not support the request
	FailureRejected     Failure = "rejected"      // the command is invalid in the current power state
	FailureNotPermitted Failure = "not-permitted" // nothing was sent
	FailureIdentity     Failure = "identity"      // the device seems to belong to another host
	FailureNoState      Failure = "no-state"      // the device reports neither on nor off
	FailureUnfit        Failure = "unfit"         // the device's self-test failed
	FailureOther        Failure = "other"
)

// failures maps driver errors to kinds. The first match wins, so an error comes before those it wraps.
func failures() []struct {
	kind Failure
	is   error
} {
	return []struct {
		kind Failure
		is   error
	}{
		{FailureNotPermitted, ErrNotPermitted}, // it wraps its cause, but that nothing was sent matters more
		{FailurePrivilege, ErrPrivilege},
		{FailureAuth, ErrAuth},
		{FailureUnfit, ErrUnfit},
		{FailureBusy, ErrBusy},
		{FailureRejected, ErrRejected},
		{FailureNoState, ErrNoState},
		{FailureUnsupported, ErrUnsupported},
		{FailureUnreachable, ErrUnreachable},
	}
}

// FailureOf returns the kind of a driver's error.
func FailureOf(err error) Failure {
	if err == nil {
		return FailureNone
	}
	for _, f := range failures() {
		if errors.Is(err, f.is) {
			return f.kind
		}
	}
	return FailureOther
}

// Err returns the sentinel error of the kind, or nil if drivers have none for it.
func (f Failure) Err() error {
	for _, known := range failures() {
		if known.kind == f {
			return known.is
		}
	}
	return nil
}

// Advice returns instructions with which an operator can fix the failure.
func (f Failure) Advice() string {
	switch f {
	case FailureAuth:
		return "Check the device's user name, and set its password with 'haven config set-password --host {host}' " +
			"(for all hosts, leave out --host; if haven.yaml names a file, change that and reload havend). " +
			"Until then Haven retries rarely, so that the account is not locked"
	case FailurePrivilege:
		return "The password is correct, but the account may not switch power. Give it the OPERATOR privilege (IPMI) or the Operator role (Redfish)"
	case FailureUnreachable:
		return "Check the device's address, its power supply and the network path to it"
	case FailureBusy:
		return "The BMC has no free session or is starting. Check for other programs that keep sessions open; if this lasts, restart the BMC"
	case FailureUnsupported, FailureRejected, FailureUnfit:
		return "The device responds, but not as expected. Check the driver, the device's settings and its firmware"
	case FailureIdentity:
		return "Check the device's address. To see which machine it controls: haven fence blink {host}. " +
			"Only if it is the right one and reports that machine's true power state, run: haven host trust-bmc {host}"
	case FailureNoState:
		return "The device reports neither on nor off, so it cannot confirm a power-off. Check its settings and its firmware"
	case FailureNone, FailureNotPermitted, FailureOther:
	}
	return ""
}
