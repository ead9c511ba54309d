// Package fencing makes sure that a host is off, and reports the evidence.
//
// A power command's return code proves nothing (P2): the only proof is a
// device that is trusted and that says "off" in fresh, repeated readings, and
// that no other device contradicts. The one exception is a program whose off
// command itself waits until the host must be down (LevelDevice.Completion). So
// the package is made of pure deciders and thin runners around one small
// Driver interface:
//
//   - Run decides the steps of one fence: read, send off, wait, read again.
//     Execute carries them out.
//   - Trust decides whether what a device says about a host may be a proof.
//   - Climb escalates through a host's fencing levels.
//   - Limit bounds the number of power-offs in a time window.
//   - Gate keeps it to one session per device, fences before readings, sensors last.
//   - Tester reads every device periodically, so that a wrong password raises
//     an alarm before an outage.
//
// Nothing here knows who is master or why a host is suspected; callers do.
package fencing

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/haven-ha/haven"
)

// Errors that drivers return. With any of them, the power state is unknown.
var (
	// ErrAuth is returned when the device refused the user, the password or
	// the privilege. It must not be retried quickly: accounts get locked.
	ErrAuth = errors.New("device refused the credentials")
	// ErrPrivilege is returned when the account lacks the privilege that fencing needs. It wraps ErrAuth.
	ErrPrivilege = fmt.Errorf("%w: the account lacks the required privilege", ErrAuth)
	// ErrUnfit is returned when the device's self-test shows that it would not switch power.
	ErrUnfit = errors.New("device fails its own test")
	// ErrUnreachable is returned when the device did not answer within the
	// bound, or the network said that it cannot be reached.
	ErrUnreachable = errors.New("device does not answer")
	// ErrBusy is returned when the device has no session to spare or is
	// starting up, and when a session had to give way to a fence.
	ErrBusy = errors.New("device is busy")
	// ErrOursIsAtIt is returned when a request was skipped or interrupted because another Haven operation
	// uses the device. It is not a fault of the device.
	ErrOursIsAtIt = errors.New("another Haven operation is using the device")
	// ErrUnsupported is returned when the device, or the driver, cannot do
	// what was asked.
	ErrUnsupported = errors.New("not supported by the device")
	// ErrRejected is returned when the device refused a command in its present
	// state, as one that is off refuses to be switched off.
	ErrRejected = errors.New("device rejected the command in its present state")
	// ErrNoState is returned when the device reports neither on nor off, because it is in transition or
	// does not know. It would still accept a power command.
	ErrNoState = errors.New("device says neither on nor off")
	// ErrNotPermitted is returned when the caller's permission for a power
	// command was withdrawn; nothing was sent.
	ErrNotPermitted = errors.New("power command not permitted")
	// ErrNotYet marks a refusal as temporary. Nothing is sent, but a Run keeps reading and asks again for
	// some seconds before it gives up.
	ErrNotYet = errors.New("temporarily refused")
)

// Driver talks to one fence device. Every result is the answer to a request that
// was sent during the call, even if the driver reuses a session. Calls must return
// soon after their context ends, and must not be made at the same time: see Gate.
type Driver interface {
	// Power reads the chassis power state. On an error the state is unknown, but the times are set.
	Power(ctx context.Context) (Reading, error)
	// Set asks for one of ActionOff (at once, never a graceful shutdown),
	// ActionOn or ActionBlink. Success means that the device accepted the
	// command; it does not mean that anything happened. The driver asks permit
	// when the session is open and the command would leave, again before each
	// repetition, and returns ErrNotPermitted when it says no: opening a
	// session can take longer than a leader's lease. A nil permit permits.
	Set(ctx context.Context, action haven.FenceAction, permit Permit) error
	// Identity asks for the device's GUID. It is empty when the device has none.
	Identity(ctx context.Context) (GUID, error)
}

// Lamp is a driver that can set how long the host's identify light blinks.
type Lamp interface {
	// Light makes it blink for length, rounded up to seconds, or turns it off if length is zero. It
	// returns ErrUnsupported if the length exceeds the device's maximum.
	Light(ctx context.Context, length time.Duration, permit Permit) error
}

// Light calls [Lamp.Light], or returns ErrUnsupported if d is not a Lamp.
func Light(ctx context.Context, d Driver, length time.Duration, permit Permit) error {
	lamp, ok := d.(Lamp)
	if !ok {
		return fmt.Errorf("%w: the driver cannot set a duration for the identify light or turn it off", ErrUnsupported)
	}
	return lamp.Light(ctx, length, permit)
}

// Permit is called right before a power command is sent. The caller verifies its
// leadership in it (P3). An error means that nothing may be sent.
type Permit func(ctx context.Context) error

// Check asks the permit and wraps its refusal in ErrNotPermitted.
func (p Permit) Check(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrNotPermitted, err)
	}
	if p == nil {
		return nil
	}
	if err := p(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNotPermitted, err)
	}
	return nil
}

// Reading is the result of one query of a device's power state.
type Reading struct {
	State haven.PowerState `json:"state"`
	// GUID is the system GUID that the device gave in the same session, or
	// empty when it gave none.
	GUID GUID `json:"guid,omitempty"`
	// Start is when the call began, Finish when the answer was in, both
	// by the reader's own clock with its monotonic part. The state was true at
	// some moment between them.
	Start  time.Time `json:"start"`
	Finish time.Time `json:"finish"`
	// Via is the host through which the device was reached, if not directly.
	Via haven.HostID `json:"via,omitempty"`
	// Restore is the device's power restore policy, or empty if it reports none.
	Restore Restore `json:"restore,omitempty"`
}

// Restore is what a device does with its host when lost power returns.
type Restore string

// The power restore policies.
const (
	RestoreStayOff  Restore = "stay-off"
	RestorePrevious Restore = "previous" // on, if it was on
	RestoreOn       Restore = "on"
)

// String returns the state, the duration of the reading and the device's GUID.
func (r Reading) String() string {
	s := fmt.Sprintf("power %s, read in %s", r.State, r.Finish.Sub(r.Start).Round(time.Millisecond))
	if r.GUID != "" {
		s += ", device " + string(r.GUID)
	}
	return s
}

// GUID is a device's system GUID: 32 hexadecimal digits in wire byte order, which
// is stable but differs between vendors; see MatchesUUID.
type GUID string

// NewGUID turns the bytes of the wire into a GUID. It is empty for a placeholder,
// such as all zeros or all ones.
func NewGUID(b [16]byte) GUID { return GUID(hex.EncodeToString(b[:])).Clean() }

// MatchesUUID compares the GUID with a host's DMI product UUID. Firmware uses one of three byte orders, so
// all are tried: as is, reversed (IPMI), and with the first three fields reversed (SMBIOS). It returns
// Unknown if either is missing or malformed. No is weak evidence: on many machines the two never agree.
func (g GUID) MatchesUUID(text string) haven.Tri {
	want, is := uuidBytes(text)
	orders := g.byteOrders()
	if !is || orders == nil {
		return haven.Unknown
	}
	return haven.TriOf(slices.Contains(orders, want))
}

// uuidBytes parses a UUID, with hyphens anywhere. It returns false if that is malformed or a placeholder.
func uuidBytes(text string) ([16]byte, bool) {
	u, err := uuid.Parse(strings.ReplaceAll(text, "-", ""))
	if err != nil || NewGUID(u) == "" {
		return [16]byte{}, false
	}
	return u, true
}

// byteOrders returns the GUID in each known byte order, or nil if it is malformed.
func (g GUID) byteOrders() [][16]byte {
	b, err := hex.DecodeString(string(g))
	if err != nil || len(b) != 16 {
		return nil
	}
	all := make([][16]byte, 3)
	ipmi := [16]int{15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0}
	smbios := [16]int{3, 2, 1, 0, 5, 4, 7, 6, 8, 9, 10, 11, 12, 13, 14, 15}
	for i := range 16 {
		all[0][i], all[1][i], all[2][i] = b[i], b[ipmi[i]], b[smbios[i]]
	}
	return all
}
