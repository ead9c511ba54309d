// Package predict gathers the facts that a prediction of a failover needs, and serves readiness,
// plans, capacity, what-if and drills from them. No recovery depends on it.
package predict

import (
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/datadisk"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	// OwnSetup returns the faults in this host's set-up.
	OwnSetup func() peer.Setup

	Config      *config.Live
	Credentials *pki.Credentials
	HasMounts   bool // false on most simulated hosts
	Host        haven.HostID
	Log         *slog.Logger
	Version     string

	NextHops     func([]netip.Addr) (map[netip.Addr]string, error) // optional
	StoreServers func(config.Store) []netip.Addr                   // only with HasMounts

	Clock    evidence.Clock
	Evidence *evidence.Store
	Ledger   *ledger.Store
	Peers    *peer.Calls

	Actions    *master.Actions
	Consensus  *consensus.Node
	DataDisk   *datadisk.Monitor
	Detector   *detect.Loop
	Helper     detect.HelperProbe // optional
	DiskProbe  *detect.DiskProbe
	Heartbeats *heartbeat.Stores
	Paths      *paths.Monitor
	Hosts      *members.List
	LockTests  *lockcheck.Checker
	Master     *master.Reconciler
	Notices    *notices.Sender
	Platform   *platform.Manager
	Power      *power.Devices
	Prober     *detect.Prober
	SelfCheck  *detect.SelfCheck
	Settings   *settings.Store
	Survey     *master.Surveyor
}

// Planner works out whether the VMs would come back if hosts failed now.
type Planner struct {
	d *Deps
	// helpersDown has the hosts whose helper did not answer its latest probe.
	helpersDown sync.Map
	// dormant has the inventories of hosts whose libvirt is stopped.
	dormant  sync.Map
	diskTest atomic.Pointer[diskTest]
	ownHops  atomic.Pointer[ownHops]

	CapacityCache CapacityCache
	memory        memoryCache
	standbys      standbys
	leaseGaps     leaseGaps

	placements    atomic.Pointer[placements]
	policyChanges atomic.Uint64 // counts the calls of PolicyChanged
	replanning    sync.Mutex    // held while currentPlacements computes

	// Each of these is a semaphore of size one, held while an expensive request of its kind is served.
	planning, drilling, refreshing chan struct{}
	budget                         budget    // guarded by planning
	surveyed                       time.Time // when Refresh last checked the needs of all VMs; guarded by refreshing
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Planner {
	return &Planner{
		d: &d, standbys: standbys{answers: map[haven.HostID]standby{}}, budget: newBudget(),
		planning: make(chan struct{}, 1), drilling: make(chan struct{}, 1), refreshing: make(chan struct{}, 1),
	}
}
