// Package selffence resets this host when it must not keep running. It does so through the watchdog, or on
// finding a poison pill: a reset request that the master leaves on shared storage. It also keeps the storage lease,
// which cuts the host off from NFS.
package selffence

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot       haven.BootID
	Boottime   func() time.Duration
	Config     *config.Live
	GossipKeys []cluster.Key
	Host       haven.HostID
	Log        *slog.Logger
	Metrics    *prom.Metrics
	Reset      func() error // resets the machine at once; nil on a witness
	Watchdog   *Watchdog    // optional
	Gate       Gate         // optional

	Evidence *evidence.Store
	Executor *vmrestart.Executor
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus  *consensus.Node
	Heartbeats *heartbeat.Stores
	Notices    *notices.Sender

	// NobodyCouldTakeOver reports whether the stores show that all other hypervisors have stopped.
	NobodyCouldTakeOver func() bool
	// ReportSoon triggers an early report to the master. It is called only once all parts exist.
	ReportSoon func()
	// Protected returns the protected VMs that may run here. ShutDownOthers shuts all other VMs down, and returns
	// when they are off or its context ends. Both come from parts that are built later.
	Protected      func() []haven.VMID
	ShutDownOthers func(ctx context.Context, protected []haven.VMID)
	// Running returns the VMs that run here, as far as the agent knows.
	Running func() []haven.VMID
	// WhyNoLease returns why this host's network or NFS mounts rule out a storage lease, or "".
	WhyNoLease func() string
	// WhyMountsForbidLease is the part of WhyNoLease that is about the mounts. Unlike the rest, it never blocks.
	WhyMountsForbidLease func() string
}

// Guard makes this host reset itself: it keeps the watchdog and obeys poison pills.
type Guard struct {
	d *Deps

	pills    *pillState
	Lease    *Lease
	Watchdog *Keeper // nil: there is no watchdog
	// watchdogConfig holds the watchdog settings that were last applied. It is owned by followWatchdog.
	watchdogConfig config.Watchdog
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Guard {
	return &Guard{d: &d, Lease: newLease(&d)}
}

// Open derives the keys of poison pills, and takes charge of the watchdog and the storage lease.
func (gd *Guard) Open() (err error) {
	if gd.pills, err = newPills(gd.d.Config.Current().Cluster, gd.d.GossipKeys); err != nil {
		return err
	}
	gd.Watchdog = newWatchdog(gd.d.Watchdog, gd.d.Host, gd.d.Boottime, gd.d.ReportSoon)
	gd.watchdogConfig = gd.d.Config.Current().Hosts[gd.d.Host].Fencing.Watchdog
	gd.measureWatchdog(gd.d.Metrics)
	gd.Lease.findState()
	gd.Lease.measure(gd.d.Metrics)
	return nil
}
