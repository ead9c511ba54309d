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
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/host/vms/historysync"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/firmwaresum"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/pace"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent. On a witness,
// everything that comes from agent.Hypervisor is nil; on a hypervisor, nothing is.
type Deps struct {
	WritableDisks WritableDisksFunc
	BackingFiles  BackingFilesFunc
	// CandidatesFile is optional; see agent.Deps.
	CandidatesFile string
	// AsideFiles is optional too.
	AsideFiles AsideFilesFunc
	Owners     OwnersFunc

	Boot haven.BootID
	// Boottime reads a monotonic clock that keeps running while the host is suspended.
	Boottime func() time.Duration
	Config   *config.Live
	Disks    detect.Disks
	// ListVMsWithoutLibvirt lists the VMs that may exist here while libvirt is not running.
	ListVMsWithoutLibvirt func(context.Context) ([]haven.VMID, error)
	Firmware              Firmware
	Guests                Guests
	Histories             Histories
	Host                  haven.HostID
	Hypervisor            Hypervisor
	Incarnation           haven.Incarnation
	Log                   *slog.Logger
	Migrator              Migrator
	Needs                 Needs
	Revisions             Revisions
	Starts                Starts
	Storage               *storagewatch.Watcher
	State                 haven.StateID
	Stopper               Stopper
	AutostartStore        AutostartStore
	Remediator            Remediator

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

	// These come from parts that are built later, and are called only once all parts exist.
	Leaving    func() haven.LeaveReason // why this agent is stopping, if it is
	Registered func() bool              // whether the master has registered this run of the agent
	ReportSoon func()                   // triggers an early report to the master
	// ExpectReboot announces that a guest's next reset is one that an operator has asked for.
	ExpectReboot func(haven.VMID)
}

// Orders starts VMs on the master's orders and answers its questions about this host.
type Orders struct {
	d           *Deps
	definitions *Definitions

	activeStarts sync.Map // orderedStart by VM ID; see CallsLibvirtFor
	tested       atomic.Pointer[testedDisks]
	firmwareSums firmwaresum.Tracker
}

// Definitions keeps libvirt's definitions and autostart flags in line with the ledger.
type Definitions struct {
	d *Deps

	takeovers    *takeovers
	protected    atomic.Pointer[[]haven.VMAssignment] // the master's latest list of VMs protected here
	recorded     atomic.Pointer[[]peer.RecordedVM]    // the master's latest list of recorded VMs here
	instructions chan instructions                    // holds the latest instructions only

	instructedAt  atomic.Pointer[time.Time]    // when the latest instructions arrived
	announced     atomic.Pointer[[]haven.VMID] // see AnnouncedStarts
	deferredStart atomic.Pointer[haven.VMID]   // the VM whose deferred start is in progress, or nil

	replacing chan struct{}            // held while definitions are set aside or received
	received  map[haven.VMID]time.Time // when stopped VMs moved here; guarded by replacing

	candidates candidates
}

// Migrations runs both ends of live migrations.
type Migrations struct {
	d           *Deps
	definitions *Definitions

	histories *historysync.Syncer
	outgoing  *outgoing
	arrivals  *arrivals
	bandwidth *pace.Limit
	failures  failureLog
}

// Health checks that guests are ready and responsive, and remediates those that are not.
type Health struct {
	d           *Deps
	definitions *Definitions

	// Conditions are the readiness conditions of local VMs that other VMs wait for.
	Conditions *Conditions
	Trials     *Trials
	Guests     *GuestChecks
}

// Responses stops VMs when this host is isolated, loses its storage or shuts down.
type Responses struct {
	d           *Deps
	definitions *Definitions
	migrations  *Migrations

	stoppingVMs atomic.Bool // set while the isolation response is stopping VMs
}

// Parts holds the parts of this package.
type Parts struct {
	Orders      *Orders
	Definitions *Definitions
	Migrations  *Migrations
	Health      *Health
	Responses   *Responses
	Stopped     *StoppedVMs
}

// New returns the parts without starting them. It does no I/O.
func New(d Deps) *Parts {
	definitions := &Definitions{d: &d, instructions: make(chan instructions, 1), replacing: make(chan struct{}, 1), received: map[haven.VMID]time.Time{}}
	orders := &Orders{d: &d, definitions: definitions}
	histories := &historysync.Syncer{Host: d.Host, Boot: d.Boot, Libvirt: d.Histories, Master: historyMaster{&d}, Keys: orders.FirmwareKeys, Log: d.Log}
	migrations := &Migrations{d: &d, definitions: definitions, histories: histories, outgoing: newOutgoing(), arrivals: newArrivals()}
	migrations.bandwidth = pace.NewLimit(func() int64 { return d.Config.Current().Migration.Bandwidth })
	return &Parts{
		Orders:      orders,
		Definitions: definitions,
		Migrations:  migrations,
		Health: &Health{
			d: &d, definitions: definitions,
			Conditions: newConditions(), Trials: newTrials(), Guests: newGuestChecks(d.Config.Current().Response.GuestHung.Silence),
		},
		Responses: &Responses{d: &d, definitions: definitions, migrations: migrations},
		Stopped:   &StoppedVMs{d: &d, definitions: definitions, migrations: migrations, orders: orders},
	}
}
