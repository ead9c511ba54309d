package vmrestart

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// Platform is a cloud manager that recovers the guests of a fenced host on request.
//
// Only Send changes anything. The reads return the next [Step], so that the caller can
// record each call before it is sent, and needs no knowledge of the manager's sequence.
// Hosts have the manager's names. Implementations are safe for concurrent use.
type Platform interface {
	// Manager returns which manager this is.
	Manager() haven.Manager
	// Check tests the login, the role and each host name, and looks for competing HA.
	// It returns an error only if the manager cannot be asked.
	Check(ctx context.Context, hosts []string) ([]PlatformProblem, error)
	// Host reads one host. It returns [ErrUnknownHost] unless exactly one has the name.
	Host(ctx context.Context, host string) (PlatformHost, error)
	// Guests lists all guests that the manager has on a host, system guests first.
	Guests(ctx context.Context, host string) ([]Guest, error)
	// Progress reads the state of a guest that was on the failed host from. The guest is
	// as it was first listed; job is what the last Send for it returned, if anything.
	Progress(ctx context.Context, g Guest, from, job string) (Progress, error)
	// Send makes at most one changing request, and returns the manager's job, if it has
	// one. Success means that the request was accepted, not that it was carried out.
	// After an error other than [ErrRefused] the outcome is unknown: recovery is not
	// safe to repeat, so read Progress before sending again. Requests that are safe
	// to repeat, such as binding a port, do not count towards the one.
	Send(ctx context.Context, c Call) (job string, err error)
}

// Step names a changing request. Apart from [StepRestart], the manager's package defines them.
type Step string

// StepRestart restarts a guest that has crashed on a healthy host.
const StepRestart Step = "restart"

// Call is one changing request.
type Call struct {
	Step  Step
	Host  string // the failed host; for StepRestart, the guest's host
	Guest Guest  // zero for a step of the host
}

// PlatformHost is a host as its manager has it.
type PlatformHost struct {
	Down   bool // the manager treats it as failed, so its guests can be recovered
	Marked bool // the flag that UpStep clears is set, by anybody
	// DownStep is the next call towards Down. It is empty if Down, or while the caller must wait.
	DownStep Step
	// Prepares is set if DownStep does not set the flag.
	Prepares bool
	// RecoversAll is set if DownStep makes the manager restart the host's guests without further
	// calls. The caller may skip that step, and recover the guests one by one.
	RecoversAll bool
	// UpStep clears the flag. It is empty unless Marked and the manager is ready for it.
	UpStep Step
	// Joining is set if the flag is clear, but the manager cannot use the host yet.
	Joining bool
	Detail  string // why the caller must wait
}

// Guest is a VM that a manager owns.
type Guest struct {
	ID       string     // the manager's ID
	VM       haven.VMID // the libvirt UUID
	Name     string     // the manager's display name
	Domain   string     // the libvirt name
	State    string     // the manager's state when it was listed
	Kind     string     // the manager's kind of guest; empty for a user's VM
	Stopped  bool       // it was stopped, and must stay so
	Moving   bool       // it was being migrated, so another host may have its domain
	System   bool       // a router or system VM, which others depend on
	HA       *bool      // its owner's HA setting; nil if there is none
	Priority string     // its metadata "haven:priority", not validated
	Groups   []string   // its server groups, whose members must be recovered one at a time
	// ImageDisk is true if recovery rebuilds its root disk from the image, unless the
	// hosts share the storage.
	ImageDisk bool
	Skip      string // why it must not be recovered; empty if it may
}

// Phase is how far the recovery of a guest has come.
type Phase string

// The phases of a guest's recovery.
const (
	PhaseStranded Phase = "stranded" // nothing is in progress; Next is the call to make
	PhaseWorking  Phase = "working"  // the manager is working on it
	PhaseDone     Phase = "done"     // it has left the failed host
	PhaseFailed   Phase = "failed"   // the last attempt failed; Next is set if another may follow
	PhaseGone     Phase = "gone"     // it was deleted
)

// Progress is the state of one guest's recovery.
type Progress struct {
	Phase Phase
	Next  Step
	Host  string // where the manager has it now
	// Attempt changes whenever the manager has accepted another recovery call for the
	// guest. Comparing it before and after shows whether a call without a reply arrived.
	// A manager that lists only unfinished jobs shows the change only while the job runs.
	Attempt string
	// Job is the job whose state this reflects, if the manager has jobs.
	Job string
	// Automatic is set if the manager is recovering the guest by itself, or is expected to. The
	// caller should give it time before it sends Next.
	Automatic bool
	// Reconnected is set if the manager has the guest idle on the failed host, and a connection to that host.
	Reconnected bool
	// BeforeRestart is a call that must precede [StepRestart]. It may be sent only if the host is
	// healthy again and does not have the guest.
	BeforeRestart Step
	// ResumeDelay is how long after the failed host's return [StepRestart] must wait, because the
	// manager's own HA may still stop the guest.
	ResumeDelay time.Duration
	Stopped     bool
	// OwnerStopped is set if the guest was listed as running, and a user has since asked to stop it.
	OwnerStopped bool
	// Stalled is set in PhaseWorking while no host is starting the guest. If it lasts, a part of the manager is down.
	Stalled bool
	Detail  string // the manager's fault message, or what it is doing
}

// PlatformProblem is a finding of [Platform.Check].
type PlatformProblem struct {
	Kind      string // "role", "host", "capacity", "cleanup" or "competing-ha"
	Host      string // empty if it concerns all hosts
	Text, Fix string
	Blocking  bool // recovery would fail or be unsafe
}

var (
	// ErrRefused marks an error after which the manager has certainly not accepted the call.
	ErrRefused = errors.New("the request was not accepted")
	// ErrNotSent marks an error that occurred before the request was sent, so the manager never saw it. It
	// matches [ErrRefused].
	ErrNotSent error = notSent{}
	// ErrUnknownHost means that the manager has no host of a name, or several.
	ErrUnknownHost = errors.New("unknown host")
	// ErrLoginRefused means that the manager refused the credentials. More attempts may lock the account.
	ErrLoginRefused = errors.New("login refused")
)

type notSent struct{}

func (notSent) Error() string        { return "not sent" }
func (notSent) Is(target error) bool { return target == ErrRefused }

// RateLimited is the error of a manager that asks for a pause. It matches [ErrRefused].
type RateLimited struct {
	After time.Duration // zero if the manager named no time
}

func (e RateLimited) Error() string {
	if e.After == 0 {
		return "rate limited"
	}
	return fmt.Sprintf("rate limited for %s", e.After)
}

// Is reports whether target is [ErrRefused].
func (RateLimited) Is(target error) bool { return target == ErrRefused }
