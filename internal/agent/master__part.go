package agent

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven"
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

// masterDeps is what this package needs from the host and from other parts of the agent.
type masterDeps struct {
	Config      *config.Config
	Credentials *pki.Credentials
	Disks       Disks
	Host        haven.HostID
	Log         *slog.Logger
	Metrics     *prom.Metrics
	Version     string

	Clock    clock
	Evidence *evidence
	Ledger   *ledger.Store
	Mux      *tlsmux.Mux
	Peers    *peer.Calls
	Refusals *obs.Refusals
	Requests *prom.Counter
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus *consensusNode
	DataDisk  *datadiskMonitor
	Detector  *detectLoop
	Fencer    *fenceFencer
	Hosts     *membersList
	Notices   *noticesSender
	Orders    *vmsOrders
	Power     *powerDevices
	SelfCheck *detectSelfCheck

	// These come from parts that are built later. They are called only once all parts exist.
	LockWaits func(ctx context.Context, failed []haven.HostID) []client.LockWait
}

// masterActions carries out the actions that the recovery machine decides on.
type masterActions struct {
	d            *masterDeps
	toReconciler *masterReconciler

	packer     ledger.Packer
	unread     unread
	progressMu sync.Mutex
	progress   map[haven.VMID]haven.MigrationReport // the latest report of each migration's source
}

// masterReconciler feeds the recovery machine while this agent is the master, and commits its
// decisions.
type masterReconciler struct {
	d         *masterDeps
	toActions *masterActions

	phases   *prom.Histogram
	awaited  atomic.Pointer[map[haven.HostID][]recovery.Condition]
	dutyTurn chan struct{} // held by the duty loop at work, and by a restore of the ledger
	mastery  *mastery      // the duty loop's own
	decided  atomic.Uint64 // the ledger's index after the duty loop's last decisions
	done     chan *ended
	current  atomic.Pointer[mastery] // the state of the latest term; see masterState
}

// masterServer answers what hosts send to the master: reports, and requests to confirm an action.
type masterServer struct {
	d            *masterDeps
	toReconciler *masterReconciler

	copies copies
}

// masterPlanner works out whether the VMs would come back if hosts failed now.
type masterPlanner struct {
	d            *masterDeps
	toActions    *masterActions
	toReconciler *masterReconciler

	capacity capacity
	planning chan struct{} // held while an operator's "what if" is answered: each is work
}

// masterParts holds the parts of this package.
type masterParts struct {
	actions    *masterActions
	reconciler *masterReconciler
	server     *masterServer
	planner    *masterPlanner
}

// newMasterPart returns the parts without starting them. It does no I/O.
func newMasterPart(d masterDeps) *masterParts {
	p := &masterParts{
		actions:    &masterActions{d: &d},
		reconciler: &masterReconciler{d: &d},
		server:     &masterServer{d: &d},
		planner:    &masterPlanner{d: &d},
	}
	p.actions.toReconciler = p.reconciler
	p.reconciler.toActions = p.actions
	p.server.toReconciler = p.reconciler
	p.planner.toActions, p.planner.toReconciler = p.actions, p.reconciler

	p.actions.progress = map[haven.VMID]haven.MigrationReport{}
	p.reconciler.done, p.reconciler.dutyTurn = make(chan *ended, doneQueueLimit), make(chan struct{}, 1)
	p.reconciler.phases = newPhaseHistogram(d.Metrics)
	p.planner.planning = make(chan struct{}, 1)
	return p
}
