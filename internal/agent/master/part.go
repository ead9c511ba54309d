package master

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/revoked"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/transition"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config  *config.Live
	Disks   detect.Disks
	Host    haven.HostID
	Log     *slog.Logger
	Metrics *prom.Metrics
	Version string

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
	Detector   *detect.Loop
	Dumps      *kdump.Listener
	Fencer     *fence.Fencer
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Notices    *notices.Sender
	Orders     *vms.Orders
	Power      *power.Devices
	Transition *transition.Tracker
	Settings   *settings.Store
	Revoked    *revoked.List

	// NextHops returns the voters' next hops. It comes from a part that is built later.
	NextHops func(*Term) map[haven.HostID]recovery.NextHops
}

// Actions carries out the actions that the recovery machine decides on.
type Actions struct {
	d          *Deps
	reconciler *Reconciler

	packer     ledger.Packer
	progressMu sync.Mutex
	progress   map[haven.VMID]haven.MigrationReport // the latest report of each migration's source
}

// Reconciler feeds the recovery machine while this agent is the master, and commits its
// decisions.
type Reconciler struct {
	d       *Deps
	actions *Actions
	Boots   *BootCheck
	Revoked RevokedBoots

	phases            *prom.Histogram
	writes            writesCache
	readinessChecks   atomic.Pointer[map[haven.HostID][]recovery.Condition]
	trials            trialLists
	guardChecksum     atomic.Value // the latest checksum of guardLists
	guardLists        guardLists
	passLock          chan struct{} // held during a reconcile pass, and during a restore of the ledger
	term              *Term         // guarded by passLock
	ownTerms          ownTerms      // likewise
	lastDecisionIndex atomic.Uint64 // the ledger's index after the latest decisions
	results           chan *actionResult
	current           atomic.Pointer[Term] // the latest term that became ready; see CurrentTerm
	// taskTerm starts and ends the tasks; see RunTasks.
	taskTerm taskTerm
	// askNetworks requests a round of questions about the guests' networks.
	askNetworks chan struct{}
}

// Server answers what hosts send to the master: reports, and requests to confirm an action.
type Server struct {
	d          *Deps
	reconciler *Reconciler

	checksums checksums
	recorded  recordedLists
	claiming  chan struct{} // held while a claim or an operator's start is decided
	planning  sync.Mutex    // held while its admission check runs, which may take longer
	operating sync.Map      // the IDs of the VMs with a VMRequest in progress
}

// Surveyor asks hosts whether they meet the needs of VMs.
type Surveyor struct {
	d          *Deps
	actions    *Actions
	reconciler *Reconciler
}

// Parts holds the parts of this package.
type Parts struct {
	Actions    *Actions
	Reconciler *Reconciler
	Server     *Server
	Surveyor   *Surveyor
}

// New returns the parts without starting them. It does no I/O.
func New(d Deps) *Parts {
	actions := &Actions{d: &d, progress: map[haven.VMID]haven.MigrationReport{}}
	reconciler := &Reconciler{
		d: &d, actions: actions, phases: newPhaseHistogram(d.Metrics),
		Boots:    &BootCheck{d: &d, claims: map[haven.HostID][]openClaim{}},
		passLock: make(chan struct{}, 1), results: make(chan *actionResult, doneQueueLimit), askNetworks: make(chan struct{}, 1),
		taskTerm: taskTerm{changed: make(chan struct{})},
	}
	actions.reconciler = reconciler
	return &Parts{
		Actions:    actions,
		Reconciler: reconciler,
		Server:     &Server{d: &d, reconciler: reconciler, claiming: make(chan struct{}, 1)},
		Surveyor:   &Surveyor{d: &d, actions: actions, reconciler: reconciler},
	}
}
