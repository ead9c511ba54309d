package agent

import (
	"log/slog"
	"net/http"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/datadisk"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/core/revoked"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/host/guestwatch"
	"github.com/haven-ha/haven/internal/agent/host/imageowner"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/host/readmit"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/operator/bugreport"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/join"
	"github.com/haven-ha/haven/internal/agent/operator/membership"
	"github.com/haven-ha/haven/internal/agent/operator/messenger"
	"github.com/haven-ha/haven/internal/agent/operator/nfssetup"
	"github.com/haven-ha/haven/internal/agent/operator/rebalance"
	"github.com/haven-ha/haven/internal/agent/operator/rolling"
	"github.com/haven-ha/haven/internal/agent/operator/telemetry"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/internal/agent/watch/netwatch"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/agent/watch/transition"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/multipath"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/vmrestart"
)

// Agent connects the parts of one host's agent and runs them. All state belongs to the parts.
type Agent struct {
	d     Deps
	hyp   *Hypervisor // d.Hypervisor; on a witness, all its fields are nil
	fatal chan error  // the first error that ends the agent
	shared

	// These run on every host.
	members    *members.List
	inventory  *inventory.Capabilities
	consensus  *consensus.Node
	settings   *settings.Store
	revoked    *revoked.List
	notices    *notices.Sender
	datadisk   *datadisk.Monitor
	paths      *paths.Monitor
	netwatch   *netwatch.Watcher
	heartbeat  *heartbeat.Stores
	power      *power.Devices
	detect     *detect.Parts
	selffence  *selffence.Guard
	kdump      *kdump.Listener
	transition *transition.Tracker
	vms        *vms.Parts
	guard      *startguard.Guard
	guestwatch *guestwatch.Watcher
	readmit    *readmit.Server
	keyring    *keyring.Ring
	report     *report.Reporter

	// These work only while this agent is the master.
	fence     *fence.Fencer
	lockcheck *lockcheck.Checker
	master    *master.Parts
	platform  *platform.Manager

	// These serve operators.
	planner   *predict.Planner
	bugreport *bugreport.Collector
	diagnose  *diagnose.Doctor
	views     *views.Views
	operator  *operator.Parts
	join      *join.Server
	telemetry *telemetry.Metrics
	messenger *messenger.Messenger

	membership *membership.Keeper
	rebalance  *rebalance.Balancer
	nfssetup   *nfssetup.Setup
	rolling    *rolling.Driver
}

// shared holds the objects that several parts use. Each is immutable or safe for concurrent use.
type shared struct {
	cfg            *config.Live
	log            *slog.Logger
	logThrottle    *obs.Throttle
	clock          evidence.Clock
	taskGoroutines sync.WaitGroup // goroutines that parts start for one task; Run waits for them

	// The fence devices that the agent starts with.
	fences        map[haven.HostID][][]power.Device
	storageFences map[haven.HostID][]power.Device

	ledger        *ledger.Store
	ev            *evidence.Store
	vmWatcher     *inventory.Watcher
	writableDisks *inventory.Writers // tracks the disks that this host's VMs write to; nil on a witness
	backingFiles  *inventory.Writers // tracks the backing files of those disks; nil on a witness

	imageOwners *imageowner.Watcher // nil on a witness and on a simulated host
	executor    *vmrestart.Executor

	net       *multipath.Stack // for all traffic between agents
	mux       *tlsmux.Mux
	transport *http.Transport
	client    *client.Client
	peers     *peer.Calls
	requests  *prom.Counter
	refusals  *obs.Refusals
}
