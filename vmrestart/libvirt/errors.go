package libvirt

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// The kinds of failure, for errors.Is. All but ErrOutcomeUnknown are definite: the operation did not
// happen, and will not happen later.
var (
	// ErrOutcomeUnknown is returned when a modifying request was sent but no reply arrived, because the
	// deadline passed or the connection was lost. The operation may have happened, or may still happen.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrAlreadyRunning is returned when the VM to be started, or to be set
	// aside, is active.
	ErrAlreadyRunning = errors.New("already running")
	// ErrLocked is returned when a start failed because another process holds a
	// lock or lease on a disk of the VM. It is worth a quick retry.
	ErrLocked = errors.New("disk is locked")
	// ErrNoDisk is returned when a start failed because a disk, pool or volume
	// is not there or cannot be opened.
	ErrNoDisk = errors.New("disk is missing")
	// ErrNoNetwork is returned when a start failed because a network, bridge or
	// interface is not there or not active.
	ErrNoNetwork = errors.New("network is missing")
	// ErrNoMemory is returned when a start failed for lack of memory.
	ErrNoMemory = errors.New("out of memory")
	// ErrUnsuitable is returned when the host cannot run this definition at
	// all: its CPU, machine type, emulator or a device is not supported here.
	ErrUnsuitable = errors.New("host is unsuitable")
	// ErrSavedImage is returned when a VM to be started has a managed-save image that was not set aside.
	// Resuming memory that is older than the disks would corrupt them.
	ErrSavedImage = errors.New("a managed-save image exists")
	// ErrConflict is returned when a definition cannot be stored because its
	// name or its UUID belongs to another domain of the host.
	ErrConflict = errors.New("name or UUID is taken")
	// ErrKept is returned when a definition could not be set aside without
	// losing something, and was left in place.
	ErrKept = errors.New("definition was left in place")
	// ErrUnsafe is returned when libvirt will not migrate a VM because of its disks:
	// their cache mode may lose writes, or their storage is not one that libvirt
	// knows to be shared.
	ErrUnsafe = errors.New("migration is unsafe")
	// ErrAborted is returned when a migration was cancelled.
	ErrAborted = errors.New("aborted")
	// ErrFailed is returned when libvirt refused or failed for another reason.
	ErrFailed = errors.New("failed")
)

// Error is the failure of a libvirt operation.
type Error struct {
	Op   string // what was tried
	Kind error  // one of the sentinels above, haven.ErrUnavailable or haven.ErrNotFound
	Err  error  // libvirt's error, or that of the connection
}

// Error names the call, the kind of its failure, and the cause.
func (e *Error) Error() string {
	switch {
	case e.Err == nil:
		return fmt.Sprintf("%s: %v", e.Op, e.Kind)
	case errors.Is(e.Err, e.Kind): // The cause already includes the kind.
		return fmt.Sprintf("%s: %v", e.Op, e.Err)
	}
	return fmt.Sprintf("%s: %v: %v", e.Op, e.Kind, e.Err)
}

// Unwrap gives the kind and the cause to errors.Is and errors.As.
func (e *Error) Unwrap() []error { return []error{e.Kind, e.Err} }

// classify returns the kind of an error from libvirt. It uses the error code, and reads the message
// only where one code covers many causes. QEMU's messages are never translated, but libvirt's may be.
// The kind is then ErrFailed, which is less precise but still definite.
func classify(err error) error {
	var le lv.Error
	if !errors.As(err, &le) {
		return ErrFailed
	}
	switch lv.ErrorNumber(le.Code) {
	case lv.ErrNoDomain:
		return haven.ErrNotFound
	case lv.ErrOperationTimeout:
		// Another job holds the VM. It may be an abandoned start that can still succeed (P1).
		return ErrOutcomeUnknown
	case lv.ErrNoMemory:
		return ErrNoMemory
	case lv.ErrNoNetwork, lv.ErrNoInterface, lv.ErrNoNetworkPort:
		return ErrNoNetwork
	case lv.ErrNoStoragePool, lv.ErrNoStorageVol, lv.ErrDeviceMissing:
		return ErrNoDisk
	case lv.ErrMigrateUnsafe:
		return ErrUnsafe
	case lv.ErrOperationAborted:
		return ErrAborted
	case lv.ErrDomExist:
		return ErrConflict
	case lv.ErrConfigUnsupported:
		if strings.Contains(le.Message, "storage pool '") && strings.HasSuffix(le.Message, "is not active") {
			return ErrNoDisk
		}
		return ErrUnsuitable
	case lv.ErrCPUIncompatible, lv.ErrNoDevice, lv.ErrOsType:
		return ErrUnsuitable
	default:
		return classifyText(le)
	}
}

// classifyText classifies an error with an ambiguous code by its message.
func classifyText(le lv.Error) error {
	has := func(words ...string) bool {
		for _, w := range words {
			if strings.Contains(le.Message, w) {
				return true
			}
		}
		return false
	}
	code := lv.ErrorNumber(le.Code)
	switch {
	case has(`Failed to get "write" lock`, `Failed to get shared "write" lock`, `Failed to get "consistent read" lock`,
		"Failed to lock byte", "Is another process using the image", "Failed to acquire lock"),
		code == lv.ErrResourceBusy && has("is locked", "ock"):
		return ErrLocked
	case code == lv.ErrOperationInvalid && has("already running", "already active", "domain is running"):
		return ErrAlreadyRunning
	case code == lv.ErrOperationFailed && has("already exists with uuid", "is already defined with uuid"):
		return ErrConflict
	case has("is not active") && has("etwork"), has("interface MTU", "Unable to add bridge", "add bridge"):
		return ErrNoNetwork
	case has("Cannot allocate memory", "cannot set up guest memory", "unable to map backing store"):
		return ErrNoMemory
	case has("Cannot access storage file", "Cannot access backing file", "Could not open '", "not find storage"):
		return ErrNoDisk
	case has("Cannot check QEMU binary", "does not support", "is not supported", "unsupported machine type"):
		return ErrUnsuitable
	}
	return ErrFailed
}

// WrapCallError wraps the error of a call that is read-only or was never sent. An error that does not come
// from libvirt means that libvirt is unavailable.
func WrapCallError(op string, err error) error {
	var done *Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &done):
		return err
	case FromLibvirt(err):
		return &Error{Op: op, Kind: classify(err), Err: err}
	}
	return &Error{Op: op, Kind: haven.ErrUnavailable, Err: err}
}

// FromLibvirt reports whether the error is the result of the request, and not a lost
// connection, be it Haven's own or one between libvirt's daemons.
func FromLibvirt(err error) bool { return answered(err) && !lostDaemon(err) }

// lostDaemon reports whether the daemon that Haven talks to has lost the one behind it, as
// virtproxyd loses virtqemud, or virtqemud loses virtstoraged. It does not connect again
// for this client, and the request may or may not have been carried out.
func lostDaemon(err error) bool {
	var le lv.Error
	if !errors.As(err, &le) || !HasErrorCode(le, lv.ErrInternalError, lv.ErrSystemError, lv.ErrRPC) {
		return false
	}
	// Only at the beginning: further on, a message may quote QEMU or a hook.
	text := strings.TrimPrefix(le.Message, "internal error: ")
	return slices.ContainsFunc([]string{
		"client socket is closed", "End of file while reading data", "Cannot recv data", "Cannot write data",
		"Failed to connect socket to", "connection closed due to keepalive timeout", "received hangup event on socket",
		"received error event on socket",
	}, func(s string) bool { return strings.HasPrefix(text, s) })
}

// HasErrorCode reports whether err is an error of libvirt with one of the codes.
func HasErrorCode(err error, codes ...lv.ErrorNumber) bool {
	var le lv.Error
	return errors.As(err, &le) && slices.Contains(codes, lv.ErrorNumber(le.Code))
}

// answered reports whether the error came from libvirt.
func answered(err error) bool {
	var le lv.Error
	return errors.As(err, &le) || errors.Is(err, lv.ErrUnsupported)
}

// DriverMissing reports whether libvirt lacks a driver, or cannot connect to its daemon.
func DriverMissing(err error) bool {
	return errors.Is(err, lv.ErrUnsupported) || HasErrorCode(err, lv.ErrNoSupport, lv.ErrNoConnect) ||
		(HasErrorCode(err, lv.ErrSystemError) && strings.Contains(err.Error(), "d-sock"))
}
