package agent

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// vmsDeps is what this package needs from the host and from other parts of the agent.
type vmsDeps struct {
	Boot        haven.BootID
	Boottime    func() time.Duration
	Config      *config.Config
	Disks       Disks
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
	Treater     Treater

	Clock     clock
	Evidence  *evidence
	Executor  *vmrestart.Executor
	Inventory *watcher
	Ledger    *ledger.Store
	Mux       *tlsmux.Mux
	Peers     *peer.Calls
	Tasks     *sync.WaitGroup
	Throttle  *obs.Throttle

	Capabilities *inventoryCapabilities
	Consensus    *consensusNode
	DiskProbe    *detectDiskProbe
	Heartbeats   *heartbeatStores
	Hosts        *membersList
	Notices      *noticesSender
	SelfCheck    *detectSelfCheck

	// These come from parts that are built later. They are called only once all parts exist.
	Leaving    func() haven.LeaveReason
	Registered func() bool
	ReportSoon func()
}

// vmsOrders starts VMs on the master's orders and answers its questions about this host.
type vmsOrders struct {
	d             *vmsDeps
	toDefinitions *vmsDefinitions
}

// vmsDefinitions keeps libvirt's definitions and autostart flags in line with the ledger.
type vmsDefinitions struct {
	d        *vmsDeps
	toOrders *vmsOrders

	taken    *takings
	protects atomic.Pointer[[]haven.VMStanding] // what the master told last to be protected here
	standing chan standing                      // the latest that a master wants of this host's definitions
}

// vmsMigrations runs both ends of live migrations.
type vmsMigrations struct {
	d *vmsDeps

	moves    *moves
	arrivals *arrivals
}

// vmsHealth checks that guests are ready and responsive, and remediates those that are not.
type vmsHealth struct {
	d             *vmsDeps
	toDefinitions *vmsDefinitions

	// conditions are what VMs elsewhere wait for of VMs here, awaited what this agent, as
	// master, wants others to find out.
	conditions *conditions
	pulses     *pulses
}

// vmsResponses stops VMs when this host is isolated, loses its storage or shuts down.
type vmsResponses struct {
	d             *vmsDeps
	toDefinitions *vmsDefinitions
	toMigrations  *vmsMigrations

	releasing atomic.Bool // this isolated host stops its VMs, as configured
}

// vmsParts holds the parts of this package.
type vmsParts struct {
	orders      *vmsOrders
	definitions *vmsDefinitions
	migrations  *vmsMigrations
	health      *vmsHealth
	responses   *vmsResponses
}

// newVmsPart returns the parts without starting them. It does no I/O.
func newVmsPart(d vmsDeps) *vmsParts {
	p := &vmsParts{
		orders:      &vmsOrders{d: &d},
		definitions: &vmsDefinitions{d: &d},
		migrations:  &vmsMigrations{d: &d},
		health:      &vmsHealth{d: &d},
		responses:   &vmsResponses{d: &d},
	}
	p.orders.toDefinitions = p.definitions
	p.definitions.toOrders = p.orders
	p.health.toDefinitions = p.definitions
	p.responses.toDefinitions, p.responses.toMigrations = p.definitions, p.migrations

	p.definitions.standing = make(chan standing, 1)
	p.migrations.moves, p.migrations.arrivals = newMoves(), newArrivals()
	p.health.conditions, p.health.pulses = newConditions(), newPulses(d.Config.Response.GuestHung.Silence)
	return p
}
