package redfish

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/obs/redact"
)

// errPrecondition is returned when a request's If-Match header is missing or does not match.
var errPrecondition = fmt.Errorf("%w: the BMC requires a matching ETag (If-Match)", fencing.ErrUnsupported)

// idsMax bounds the number of message IDs taken from a response.
const idsMax = 8

var idForm = regexp.MustCompile(`^[A-Za-z0-9_.-]+$`)

// errorBody is the body of an error response (DSP0266 §8.6).
type errorBody struct {
	Error struct {
		Code string    `json:"code"`
		Info []message `json:"@Message.ExtendedInfo"`
	} `json:"error"`
	Info []message `json:"@Message.ExtendedInfo"`
}

type message struct {
	ID string `json:"MessageId"`
}

// messageIDs returns the message IDs in a response body. The message text is dropped
// because it may quote the request, including the password.
func messageIDs(body []byte, secrets ...string) []string {
	var e errorBody
	if json.Unmarshal(body, &e) != nil {
		return nil
	}
	var ids []string
	for _, m := range append(e.Error.Info, e.Info...) {
		ids = append(ids, m.ID)
	}
	ids = append(ids, e.Error.Code)
	ids = slices.DeleteFunc(ids, func(id string) bool {
		return len(id) > 80 || !idForm.MatchString(id) || redact.ContainsSecret(id, secrets...)
	})
	ids = slices.Compact(ids)
	return ids[:min(len(ids), idsMax)]
}

// These lists classify errors whose HTTP status is ambiguous, by the last part of the
// message ID. They cover standard messages and those of Dell, HPE and other vendors.
var (
	// busyMessages mean that no session is free, or that the BMC is starting.
	busyMessages = []string{
		"SessionLimitExceeded", "CreateLimitReachedForResource", "CreateLimitReached", "RAC0218", "MaxSessionsReached",
		"ServiceTemporarilyUnavailable", "ServiceShuttingDown", "ServiceInUnknownState", "ResourceInStandby", "ResourceInUse",
		"ServerNotReady", "POSTInProgress", "OperationTimeout",
	}
	authMessages = []string{
		"UnauthorizedLoginAttempt", "ResourceAtUriUnauthorized",
		"AccessDenied", "AccountForSessionNoLongerExists", "PasswordChangeRequired", "AuthenticationTokenRequired",
	}
	privilegeMessages = []string{"InsufficientPrivilege", "InsufficientPrivilegeForOperation", "NoPrivilege"}
	// malformedMessages mean that the request is invalid in any power state.
	malformedMessages = []string{
		"ActionParameterNotSupported", "ActionParameterUnknown", "ActionParameterMissing", "ActionParameterValueFormatError",
		"ActionParameterValueNotInList", "ActionParameterValueTypeError", "PropertyValueNotInList", "PropertyNotWritable", "PropertyUnknown",
		"PropertyMissing", "MalformedJSON", "UnrecognizedRequestBody", "QueryNotSupported", "PropertyValueTypeError", "PropertyValueFormatError",
	}
)

func hasMessage(ids []string, names []string) bool {
	return slices.ContainsFunc(ids, func(id string) bool {
		return slices.Contains(names, id[strings.LastIndexByte(id, '.')+1:])
	})
}

// failure maps an error response to a fencing error. reset is true for a power
// command, where a rejection usually means that the system is already off.
func failure(status int, ids []string, reset, loggedIn bool) error {
	cause := fmt.Errorf("HTTP status %d", status)
	if len(ids) > 0 {
		cause = fmt.Errorf("HTTP status %d, %s", status, strings.Join(ids, ", "))
	}
	kind := fencing.ErrUnsupported
	switch {
	case hasMessage(ids, busyMessages):
		kind = fencing.ErrBusy
	case hasMessage(ids, privilegeMessages):
		kind = fencing.ErrPrivilege
	case status == http.StatusUnauthorized && loggedIn:
		// The login has just succeeded, so the BMC must have dropped the session.
		kind = fencing.ErrBusy
	case status == http.StatusForbidden && loggedIn && !hasMessage(ids, authMessages):
		kind = fencing.ErrPrivilege // The credentials were accepted at login.
	case status == http.StatusUnauthorized, status == http.StatusForbidden, hasMessage(ids, authMessages):
		kind = fencing.ErrAuth
	case status == http.StatusPreconditionFailed, status == http.StatusPreconditionRequired:
		return fmt.Errorf("%w (%w)", errPrecondition, cause)
	case status == http.StatusConflict:
		kind = fencing.ErrRejected
	case status == http.StatusBadRequest && reset && !hasMessage(ids, malformedMessages):
		kind = fencing.ErrRejected
	case status == http.StatusNotImplemented:
	case status >= 500, status == http.StatusTooManyRequests, status == http.StatusRequestTimeout:
		kind = fencing.ErrBusy
	}
	return fmt.Errorf("%w (%w)", kind, cause)
}

// taskError returns an error if the response holds a failed Task. It does not wait for a
// running task, because the caller confirms a power-off by reading the power state.
func (a *answer) taskError() error {
	var t struct {
		State  string `json:"TaskState"`
		Status string `json:"TaskStatus"`
	}
	if len(a.body) == 0 || json.Unmarshal(a.body, &t) != nil {
		return nil
	}
	if t.Status == "Critical" || slices.Contains([]string{"Exception", "Killed", "Cancelled", "Interrupted"}, t.State) {
		return fmt.Errorf("%w: the BMC's task for the command failed", fencing.ErrRejected)
	}
	return nil
}

// decode parses the response body. BMCs send malformed bodies while they start, so
// a parse error is returned as ErrBusy, which callers retry.
func (a *answer) decode(into any) error {
	err := json.Unmarshal(a.body, into)
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &syntax):
		return fmt.Errorf("%w: the response is not valid JSON (at byte %d of %d)", fencing.ErrBusy, syntax.Offset, len(a.body))
	case errors.As(err, &kind):
		return fmt.Errorf("%w: the response does not match the Redfish schema", fencing.ErrBusy)
	}
	return fmt.Errorf("%w: the response cannot be parsed", fencing.ErrBusy)
}
