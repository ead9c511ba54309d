// Package master does what only the master does. It receives reports, lets the recovery machine
// decide, commits the decisions, carries them out, and computes capacity and readiness.
package master

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/datadisk"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/agent/kdump"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/settings"
	"github.com/haven-ha/haven/internal/agent/transition"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/recovery"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config      *config.Live
	Credentials *pki.Credentials
	Disks       detect.Disks
	Host        haven.HostID
	Log         *slog.Logger
	Metrics     *prom.Metrics
	Version     string

	Clock    evidence.Clock
	Evidence *evidence.Store
	Ledger   *ledger.Store
	Mux      *tlsmux.Mux
	Peers    *peer.Calls
	Refusals *obs.Refusals
	Requests *prom.Counter
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus  *consensus.Node
	DataDisk   *datadisk.Monitor
	Detector   *detect.Loop
	Dumps      *kdump.Listener
	Fencer     *fence.Fencer
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Notices    *notices.Sender
	Orders     *vms.Orders
	Power      *power.Devices
	SelfCheck  *detect.SelfCheck
	Transition *transition.Tracker
	Settings   *settings.Store

	// PlatformProblems returns what would keep a cloud manager from recovering its guests.
	PlatformProblems func() []client.ReadinessProblem
	// LockWaits returns how long the disk locks of these hosts would outlive them. It comes from a
	// part that is built later, and is called only once all parts exist.
	LockWaits func(ctx context.Context, failed []haven.HostID) []client.LockWait
}

// Actions carries out the actions that the recovery machine decides on.
type Actions struct {
	d          *Deps
	reconciler *Reconciler

	packer        ledger.Packer
	ProtectErrors ProtectErrors
	progressMu    sync.Mutex
	progress      map[haven.VMID]haven.MigrationReport // the latest report of each migration's source
}

// Reconciler feeds the recovery machine while this agent is the master, and commits its
// decisions.
type Reconciler struct {
	d       *Deps
	actions *Actions
	Boots   *BootCheck

	phases  *prom.Histogram
	writes  writesCache
	awaited atomic.Pointer[map[haven.HostID][]recovery.Condition]
	turn    chan struct{} // held during a reconcile pass, and during a restore of the ledger
	term    *Term         // guarded by turn
	decided atomic.Uint64 // the ledger's index after the latest decisions
	results chan *actionResult
	current atomic.Pointer[Term] // the latest term that became ready; see CurrentTerm
}

// Server answers what hosts send to the master: reports, and requests to confirm an action.
type Server struct {
	d          *Deps
	reconciler *Reconciler

	checksums checksums
}

// Planner works out whether the VMs would come back if hosts failed now.
type Planner struct {
	d          *Deps
	actions    *Actions
	reconciler *Reconciler

	CapacityCache CapacityCache
	planning      chan struct{} // held while a failure plan is computed, which is expensive
}

// Parts holds the parts of this package.
type Parts struct {
	Actions    *Actions
	Reconciler *Reconciler
	Server     *Server
	Planner    *Planner
}

// New returns the parts without starting them. It does no I/O.
func New(d Deps) *Parts {
	actions := &Actions{d: &d, progress: map[haven.VMID]haven.MigrationReport{}}
	reconciler := &Reconciler{
		d: &d, actions: actions, phases: newPhaseHistogram(d.Metrics),
		Boots: &BootCheck{d: &d, claims: map[haven.HostID][]openClaim{}},
		turn:  make(chan struct{}, 1), results: make(chan *actionResult, doneQueueLimit),
	}
	actions.reconciler = reconciler
	return &Parts{
		Actions:    actions,
		Reconciler: reconciler,
		Server:     &Server{d: &d, reconciler: reconciler},
		Planner:    &Planner{d: &d, actions: actions, reconciler: reconciler, planning: make(chan struct{}, 1)},
	}
}
