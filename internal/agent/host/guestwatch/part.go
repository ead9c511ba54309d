// Package guestwatch observes this host's guests from outside, and keeps what the host reports about them. Package
// gueststatus draws the conclusions.
package guestwatch

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// Observer looks at the guests of this host. It sends nothing in a guest's name, and reads only Ethernet headers.
type Observer interface {
	// Sample returns what it has seen of the given VMs since the previous call, and stops watching all others. A VM
	// about which nothing is known may be missing. local has the MAC addresses of all active VMs on this host, whose
	// frames are not from beyond the host. Calls do not overlap, and return when ctx ends, whatever hangs.
	Sample(ctx context.Context, vms []haven.VMID, local []string) map[haven.VMID]gueststatus.Sample
	// Close stops watching all VMs.
	Close() error
}

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot haven.BootID
	Log  *slog.Logger
	// Observer is nil on a witness, where Run is not called.
	Observer Observer

	// Inventory returns the host's latest inventory.
	Inventory func() haven.Inventory
	// AskMaster calls the master. Only voters have a copy of the ledger.
	AskMaster  func(context.Context, peer.GuestRecordsRequest) (peer.GuestRecords, error)
	ReportSoon func()
}

// Watcher samples this host's guests, and keeps the latest reports.
type Watcher struct {
	d      *Deps
	latest atomic.Pointer[round]
	// rebootsAsked has the IDs of the VMs that were asked to reboot since the latest round.
	rebootsAsked sync.Map

	// Only Run uses these.
	guests map[haven.VMID]*guest // the active VMs
	// listedAt is the time of the latest round with a complete inventory.
	listedAt time.Time
	// records is the master's latest answer with content.
	records peer.GuestRecords
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Watcher { return &Watcher{d: &d, guests: map[haven.VMID]*guest{}} }
