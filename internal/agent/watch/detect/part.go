// Package detect collects evidence about every host and turns it into verdicts. It changes
// nothing: the master acts on its results.
package detect

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/watch/detect/isolation"
	"github.com/haven-ha/haven/internal/agent/watch/detect/latehosts"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot haven.BootID
	// may be nil
	Ceph   *cephhost.Watcher
	Config *config.Live
	// nil if this host cannot read the disks of VMs
	Disks Disks
	// nil if this host cannot ping
	Echo Echo
	// nil if no helper is configured
	Helper HelperProbe
	Host   haven.HostID
	// false on a witness
	Hypervisor bool
	Log        *slog.Logger
	Metrics    *prom.Metrics
	Net        netx.Stack
	// nil disables the flight recorder
	Recordings flight.Disk
	Version    string

	Clock    evidence.Clock
	Evidence *evidence.Store
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Peers    *peer.Calls
	// owns the goroutines that this package starts
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus  *consensus.Node
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Notices    *notices.Sender
	Power      *power.Devices

	// ViewWatchdog returns the state of this host's watchdog. It comes from a part that is built
	// later, and is called only once all parts exist.
	ViewWatchdog func() *client.WatchdogView
	// ViewLease does the same for its storage lease.
	ViewLease func() *client.LeaseView
}

// SelfCheck finds out whether this host is isolated from the network or has lost the quorum.
type SelfCheck struct {
	d *Deps

	notified isolation.State // the state last notified; owned by RunSelfCheck
	Self     atomic.Pointer[SelfView]
}

// DiskProbe checks whether the VMs of a suspect host still write to their disks.
type DiskProbe struct {
	d      *Deps
	loop   *Loop
	prober *Prober

	Reads *DiskReads // suspects whose disks are read here
	// evidence holds the observers' answers, on the master.
	evidence *diskEvidence
}

// Prober probes suspect hosts, from here and through neighbours.
type Prober struct {
	d         *Deps
	loop      *Loop
	diskProbe *DiskProbe

	asked     askedNeighbours
	inquiries inquiries // owned by Loop.Run
}

// Loop collects all evidence, runs the detector on it and publishes the result. It runs on
// every agent, so that a new master starts with its own view.
type Loop struct {
	d         *Deps
	diskProbe *DiskProbe
	prober    *Prober
	selfCheck *SelfCheck

	metrics    loopMetrics
	detector   *detector.Machine
	recorder   *flight.Recorder // nil: nothing is recorded
	Watchdogs  *WatchdogAcks
	Lag        LoopWatch
	Result     atomic.Pointer[Result]
	config     *config.Config                 // owned by Run: what the detector was last given
	lists      *heartbeatLists                // owned by Run
	lateHosts  latehosts.Tracker              // owned by Run
	lastActive map[haven.HostID]time.Duration // each host's last sign of life, for lateHosts
	grace      startupGrace                   // owned by Run
	countdowns countdowns                     // owned by Run
	inputs     []detector.Host                // owned by Run: the last input, for reuse
	expected   []haven.HostID                 // owned by Run: hosts whose heartbeats are expected
	monitors   []*storagebeat.Monitor         // owned by Run: the monitors that were given expected
	// otherMaster is the last master other than this agent. It is owned by Run.
	otherMaster        haven.HostID
	wakeups            chan struct{}
	evaluations        chan struct{} // signals a new result
	workPending        atomic.Bool   // see TakePendingWork
	bystanderCheckedAt time.Time     // owned by Run: the last bystander check
	woken              bool          // owned by Run: Wake was called since the last evaluation
}

// Parts holds the parts of this package.
type Parts struct {
	SelfCheck *SelfCheck
	DiskProbe *DiskProbe
	Prober    *Prober
	Loop      *Loop
}

// New returns the parts without starting them. It does no I/O.
func New(d Deps) *Parts {
	p := &Parts{
		SelfCheck: &SelfCheck{d: &d},
		DiskProbe: &DiskProbe{d: &d},
		Prober:    &Prober{d: &d},
		Loop:      &Loop{d: &d},
	}
	p.DiskProbe.loop, p.DiskProbe.prober = p.Loop, p.Prober
	p.Prober.loop, p.Prober.diskProbe = p.Loop, p.DiskProbe
	p.Loop.diskProbe, p.Loop.prober, p.Loop.selfCheck = p.DiskProbe, p.Prober, p.SelfCheck

	p.DiskProbe.Reads = newDiskReads(d.Config.Current().Detection.DiskIdle, d.Config.Current().Detection.DiskRepeats)
	p.DiskProbe.evidence = newDiskEvidence()
	p.Prober.inquiries.Open = map[haven.HostID]bool{}
	p.Loop.Watchdogs, p.Loop.metrics = newWatchdogAcks(), newLoopMetrics(d.Metrics)
	p.Loop.wakeups, p.Loop.evaluations = make(chan struct{}, 1), make(chan struct{}, 1)
	p.Loop.lastActive = map[haven.HostID]time.Duration{}
	p.Loop.grace.seen, p.Loop.grace.booted = map[haven.HostID]bool{}, map[haven.HostID]bool{}
	p.Loop.grace.lastUp = map[haven.HostID]time.Duration{}
	p.Loop.grace.inMaintenance = map[haven.HostID]bool{}
	// The VM list in a heartbeat may be two seconds old from an agent, and two intervals from a helper.
	p.Loop.lists = newHeartbeatLists(maxListAge(d.Config.Current()))
	return p
}
