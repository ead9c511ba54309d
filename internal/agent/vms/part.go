// Package vms acts on the VMs of this host: it starts, stops, migrates and checks them, and
// maintains their definitions.
package vms

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/agent/inventory"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot        haven.BootID
	Boottime    func() time.Duration
	Config      *config.Config
	Disks       detect.Disks
	Dormant     func(context.Context) ([]haven.VMID, error)
	Firmware    Firmware
	Guests      Guests
	Host        haven.HostID
	Hypervisor  Hypervisor
	Incarnation haven.Incarnation
	Log         *slog.Logger
	Mover       Mover
	Needs       Needs
	Starts      Starts
	State       haven.StateID
	Stopper     Stopper
	Taken       TakenStore
	Treater     Remediator

	Clock     evidence.Clock
	Evidence  *evidence.Store
	Executor  *vmrestart.Executor
	Inventory *inventory.Watcher
	Ledger    *ledger.Store
	Mux       *tlsmux.Mux
	Peers     *peer.Calls
	Tasks     *sync.WaitGroup
	Throttle  *obs.Throttle

	Capabilities *inventory.Capabilities
	Consensus    *consensus.Node
	DiskProbe    *detect.DiskProbe
	Heartbeats   *heartbeat.Stores
	Hosts        *members.List
	Notices      *notices.Sender
	SelfCheck    *detect.SelfCheck

	// These come from parts that are built later. They are called only once all parts exist.
	Leaving    func() haven.LeaveReason
	Registered func() bool
	ReportSoon func()
}

// Orders starts VMs on the master's orders and answers its questions about this host.
type Orders struct {
	d           *Deps
	definitions *Definitions
}

// Definitions keeps libvirt's definitions and autostart flags in line with the ledger.
type Definitions struct {
	d      *Deps
	orders *Orders

	Taken        *Takings
	Protects     atomic.Pointer[[]haven.VMStanding] // what the master told last to be protected here
	instructions chan Instructions                  // the latest that a master wants of this host's definitions
}

// Migrations runs both ends of live migrations.
type Migrations struct {
	d *Deps

	moves    *Moves
	arrivals *arrivals
}

// Health checks that guests are ready and responsive, and remediates those that are not.
type Health struct {
	d           *Deps
	definitions *Definitions

	// Conditions are what VMs elsewhere wait for of VMs here, awaited what this agent, as
	// master, wants others to find out.
	Conditions *Conditions
	Guests     *GuestChecks
}

// Responses stops VMs when this host is isolated, loses its storage or shuts down.
type Responses struct {
	d           *Deps
	definitions *Definitions
	migrations  *Migrations

	releasing atomic.Bool // this isolated host stops its VMs, as configured
}

// Parts holds the parts of this package.
type Parts struct {
	Orders      *Orders
	Definitions *Definitions
	Migrations  *Migrations
	Health      *Health
	Responses   *Responses
}

// New returns the parts without starting them. It does no I/O.
func New(d Deps) *Parts {
	p := &Parts{
		Orders:      &Orders{d: &d},
		Definitions: &Definitions{d: &d},
		Migrations:  &Migrations{d: &d},
		Health:      &Health{d: &d},
		Responses:   &Responses{d: &d},
	}
	p.Orders.definitions = p.Definitions
	p.Definitions.orders = p.Orders
	p.Health.definitions = p.Definitions
	p.Responses.definitions, p.Responses.migrations = p.Definitions, p.Migrations

	p.Definitions.instructions = make(chan Instructions, 1)
	p.Migrations.moves, p.Migrations.arrivals = NewMoves(), newArrivals()
	p.Health.Conditions, p.Health.Guests = NewConditions(), NewGuestChecks(d.Config.Response.GuestHung.Silence)
	return p
}
