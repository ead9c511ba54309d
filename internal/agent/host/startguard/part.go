// Package startguard answers libvirt's hook: it asks the master before a VM is started by hand.
package startguard

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/recovery"
)

// Host is what the guard needs from its host.
type Host struct {
	// Saved is the guard's mode and list of protected VMs as they were on disk at startup. Save replaces them.
	Saved hook.GuardState
	Save  func(hook.GuardState) error
	// Test returns why libvirt's starts do not reach this agent. It may repeat its last result, unless
	// fresh is set.
	Test func(ctx context.Context, fresh bool) error
	// HasSavedMemory reports whether a VM has a managed-save image here, without asking libvirt.
	HasSavedMemory func(name string) bool
	// ManagedSaveTime returns the modification time of that image, or the zero time.
	ManagedSaveTime func(name string) time.Time
	// Listener is nil if the socket for the hook could not be opened.
	Listener net.Listener
	// Drain calls keep for each pending record of an unchecked start or of an operator's override.
	Drain func(keep func(hook.Record) error) error
	// PlaceFirmware restores a VM's UEFI variables and TPM state without asking libvirt.
	PlaceFirmware func(ctx context.Context, xml []byte, state firmware.State) error
}

// Orders is the part of the agent that starts VMs.
type Orders interface {
	CallsLibvirtFor(haven.VMID) (xml []byte, ok bool)
	MayResume(haven.VMID) bool
	WritableDisksOf(ctx context.Context, xml []byte) ([]haven.WritableDisk, error)
	CheckHandStart(ctx context.Context, xml []byte, last peer.LastRun, start string) error
	FirmwareKeys() firmware.Keys
}

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot   haven.BootID
	Config *config.Live
	Host   haven.HostID
	Hook   *Host // nil on a witness
	Log    *slog.Logger

	Inventory *inventory.Watcher
	Orders    Orders
	Peers     *peer.Calls
	Throttle  *obs.Throttle

	Master  func() (haven.HostID, bool)
	Publish func(recovery.Notice)
	// Audit keeps an entry until a master has recorded it.
	Audit func(ledger.Act) error
}

// Guard is the start guard of one host.
type Guard struct {
	d *Deps

	saved          atomic.Pointer[hook.GuardState] // the newest, even if it could not be written
	masterChecksum atomic.Value                    // the checksum of the master's list of protected VMs, a string
	wake           chan struct{}
	// restoredByOverride has, for each VM, the checksum of the firmware state that an override has restored.
	restoredByOverride sync.Map
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Guard {
	g := &Guard{d: &d, wake: make(chan struct{}, 1)}
	if g.saved.Store(&hook.GuardState{}); d.Hook != nil {
		g.saved.Store(&d.Hook.Saved)
	}
	return g
}

// Protected returns the protected VMs of the whole cluster, as this host last knew them. The caller must not change
// the result.
func (g *Guard) Protected() []haven.VMID { return g.saved.Load().Protected }

func (g *Guard) mode() config.GuardMode { return g.d.Config.Current().Restart.StartGuard }
