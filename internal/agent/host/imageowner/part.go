// Package imageowner gives the files of this host's VMs back when libvirt on another host has given them to root,
// and finds the NFS mounts on which this host's libvirt could do the same to others. It also finds the TPM state that
// another host could delete. See docs/dev/restart.md.
package imageowner

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Machine is this package's access to the host.
type Machine struct {
	// ActiveVMs lists the VMs with a QEMU process, without a call to libvirt.
	ActiveVMs func() []libvirt.ActiveVM
	// ChangesOwners reports whether libvirt changes the owners of images.
	ChangesOwners func() bool
	Mounts        func() (fileid.Mounts, error)
	// CheckOwners is [imagelock.Watch.Check].
	CheckOwners func(context.Context, []imagelock.Watched) ([]imagelock.Taken, error)
	// Unsquashed is [imagelock.Files.Unsquashed].
	Unsquashed func(ctx context.Context, host string, images []string) (string, error)
	// SetContested tells libvirt's hook which VMs have the disks of another VM or copy.
	SetContested func([]haven.VMID) error
}

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Host    haven.HostID
	Log     *slog.Logger
	Machine *Machine

	ViewLedger func(func(*ledger.State, ledger.Position))
	Publish    func(recovery.Notice)
}

// Watcher watches the owners of images.
type Watcher struct {
	d *Deps

	unsquashed    atomic.Pointer[[]string]
	deletableTPMs atomic.Pointer[[]libvirt.ActiveVM]

	// Only RunOwners uses these.
	contested      []haven.VMID
	contestedSaved bool // the hook has contested
	checkFailed    bool

	exports map[string]exportTest // by mount point; only RunExports uses it
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Watcher { return &Watcher{d: &d} }
