// Package transfer describes one live migration to the code that carries it out, and decides when
// it does not converge or has stalled. It does no I/O.
package transfer

import (
	"context"
	"errors"
	"net"

	"github.com/haven-ha/haven"
)

// Dial opens a connection.
type Dial func(context.Context) (net.Conn, error)

// ErrRefused means that the target's agent was reached, and did not accept the connection.
var ErrRefused = errors.New("refused")

// Job is one outgoing migration.
type Job struct {
	VM haven.VMID
	To haven.HostID
	// NVRAM, if set, is the file in which the VM keeps its UEFI variables on the target, in place of its present one.
	NVRAM string
	// DialLibvirt connects to the target's libvirt.
	DialLibvirt Dial
	// DialMemory has the target prepare a socket of this name for its QEMU, and connects to that.
	// After ErrRefused, the memory can still go through the connection to libvirt.
	DialMemory func(ctx context.Context, socket string) (net.Conn, error)
	// Report receives the progress, from one goroutine at a time.
	Report func(Progress)
	// HandOver is called once in a migration that succeeds, as soon as the target has the whole VM
	// and the source can no longer run it (P1). resume is false if its user has paused the VM.
	HandOver func(resume bool)
}

// Progress is how far a migration is.
type Progress struct {
	// Sent and Remaining are in bytes. Memory that the guest changes is sent again.
	Sent, Remaining uint64
	// Pass counts the passes over the memory, from 1.
	Pass int
	// Throttle is the percentage of its CPU time that QEMU takes from the guest.
	Throttle int
	// GuestStopped is set if the guest is paused or asleep.
	GuestStopped bool
}

// Percent is the share of the known work that is done. It says little after the first pass.
func (p Progress) Percent() int {
	return int(min(99, 100*p.Sent/max(1, p.Sent+p.Remaining)))
}
