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
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/detect/isolation"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/agent/inventory"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/flight"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot       haven.BootID
	Config     *config.Config
	Disks      Disks
	Echo       Echo
	Helper     HelperProbe
	Host       haven.HostID
	Hypervisor inventory.Source
	Log        *slog.Logger
	Metrics    *prom.Metrics
	Net        netx.Stack
	Recordings flight.Disk
	Version    string

	Clock    evidence.Clock
	Evidence *evidence.Store
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus  *consensus.Node
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Notices    *notices.Sender
	Power      *power.Devices

	// These come from parts that are built later. They are called only once all parts exist.
	ViewWatchdog func() *client.WatchdogView
}

// SelfCheck finds out whether this host is isolated from the network or has lost the quorum.
type SelfCheck struct {
	d *Deps

	selfTold isolation.State // the isolation loop's own: of what people were told
	Self     atomic.Pointer[SelfView]
}

// DiskProbe checks whether the VMs of a suspect host still write to their disks.
type DiskProbe struct {
	d      *Deps
	loop   *Loop
	prober *Prober

	Reads *DiskReads // suspects whose disks are read here
	// DiskEvidence is what was told of suspects' disks to this agent as master.
	DiskEvidence *DiskEvidence
}

// Prober probes suspect hosts, from here and through neighbours.
type Prober struct {
	d         *Deps
	loop      *Loop
	diskProbe *DiskProbe

	asked     Asked
	inquiries Inquiries // likewise
}

// Loop collects all evidence, runs the detector on it and publishes the result. It runs on
// every agent, so that a new master starts with its own view.
type Loop struct {
	d         *Deps
	diskProbe *DiskProbe
	prober    *Prober
	selfCheck *SelfCheck

	metrics   loopMetrics
	detector  *detector.Machine
	recorder  *flight.Recorder // nil: nothing is recorded
	Watchdogs *WatchdogAcks
	Loop      LoopWatch
	borrowers chan chan Snapshot // who wants the judge's memory
	Result    atomic.Pointer[Result]
	lists     *BeatLists      // the judge loop's own
	dogCounts dogCounts       // the judge loop's own
	inputs    []detector.Host // the judge loop's own: the last turn's, to be written over
	expected  []haven.HostID  // the judge loop's own: whose beats are expected
	// otherMaster is the judge loop's own: the last master that this agent was not itself.
	otherMaster haven.HostID
	Wakeups     chan struct{}
	evaluations chan struct{} // there is a new judgement
	stirred     atomic.Bool   // something happened since the master's work was done last
	looked      time.Time     // the judge loop's own: see rests
	roused      bool          // likewise: it was kicked since it judged last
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

	p.DiskProbe.Reads = NewDiskWatches(d.Config.Detection.DiskIdle, d.Config.Detection.DiskRepeats)
	p.DiskProbe.DiskEvidence = NewDiskEvidence()
	p.Prober.inquiries.Open = map[haven.HostID]bool{}
	p.Loop.Watchdogs, p.Loop.metrics = newDogs(), newLoopMetrics(d.Metrics)
	p.Loop.Wakeups, p.Loop.evaluations = make(chan struct{}, 1), make(chan struct{}, 1)
	p.Loop.borrowers = make(chan chan Snapshot)
	// The VM list in a heartbeat may be two seconds old from an agent, and two intervals from a helper.
	p.Loop.lists = NewBeatLists(max(inventory.MaxAge, 2*d.Config.Heartbeat.Interval))
	return p
}
