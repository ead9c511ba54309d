package agent

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/detect/isolation"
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

// detectDeps is what this package needs from the host and from other parts of the agent.
type detectDeps struct {
	Boot       haven.BootID
	Config     *config.Config
	Disks      Disks
	Echo       Echo
	Helper     HelperProbe
	Host       haven.HostID
	Hypervisor inventorySource
	Log        *slog.Logger
	Metrics    *prom.Metrics
	Net        netx.Stack
	Recordings flight.Disk
	Version    string

	Clock    clock
	Evidence *evidence
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus  *consensusNode
	Heartbeats *heartbeatStores
	Hosts      *membersList
	Notices    *noticesSender
	Power      *powerDevices

	// These come from parts that are built later. They are called only once all parts exist.
	ViewWatchdog func() *client.WatchdogView
}

// detectSelfCheck finds out whether this host is isolated from the network or has lost the quorum.
type detectSelfCheck struct {
	d *detectDeps

	selfTold isolation.State // the isolation loop's own: of what people were told
	self     atomic.Pointer[selfView]
}

// detectDiskProbe checks whether the VMs of a suspect host still write to their disks.
type detectDiskProbe struct {
	d        *detectDeps
	toLoop   *detectLoop
	toProber *detectProber

	disks *diskWatches // suspects whose disks are read here
	// diskEvidence is what was told of suspects' disks to this agent as master.
	diskEvidence *diskEvidence
}

// detectProber probes suspect hosts, from here and through neighbours.
type detectProber struct {
	d           *detectDeps
	toLoop      *detectLoop
	toDiskProbe *detectDiskProbe

	asked     asked
	inquiries inquiries // likewise
}

// detectLoop collects all evidence, runs the detector on it and publishes the result. It runs on
// every agent, so that a new master starts with its own view.
type detectLoop struct {
	d           *detectDeps
	toDiskProbe *detectDiskProbe
	toProber    *detectProber
	toSelfCheck *detectSelfCheck

	metrics   loopMetrics
	detector  *detector.Machine
	recorder  *flight.Recorder // nil: nothing is recorded
	dogs      *dogs
	loop      loopWatch
	borrowers chan chan lentJudge // who wants the judge's memory
	judgement atomic.Pointer[judged]
	lists     *beatLists      // the judge loop's own
	dogCounts dogCounts       // the judge loop's own
	inputs    []detector.Host // the judge loop's own: the last turn's, to be written over
	expected  []haven.HostID  // the judge loop's own: whose beats are expected
	// otherMaster is the judge loop's own: the last master that this agent was not itself.
	otherMaster haven.HostID
	kicked      chan struct{}
	judged      chan struct{} // there is a new judgement
	stirred     atomic.Bool   // something happened since the master's work was done last
	looked      time.Time     // the judge loop's own: see rests
	roused      bool          // likewise: it was kicked since it judged last
}

// detectParts holds the parts of this package.
type detectParts struct {
	selfCheck *detectSelfCheck
	diskProbe *detectDiskProbe
	prober    *detectProber
	loop      *detectLoop
}

// newDetectPart returns the parts without starting them. It does no I/O.
func newDetectPart(d detectDeps) *detectParts {
	p := &detectParts{
		selfCheck: &detectSelfCheck{d: &d},
		diskProbe: &detectDiskProbe{d: &d},
		prober:    &detectProber{d: &d},
		loop:      &detectLoop{d: &d},
	}
	p.diskProbe.toLoop, p.diskProbe.toProber = p.loop, p.prober
	p.prober.toLoop, p.prober.toDiskProbe = p.loop, p.diskProbe
	p.loop.toDiskProbe, p.loop.toProber, p.loop.toSelfCheck = p.diskProbe, p.prober, p.selfCheck

	p.diskProbe.disks = newDiskWatches(d.Config.Detection.DiskIdle, d.Config.Detection.DiskRepeats)
	p.diskProbe.diskEvidence = newDiskEvidence()
	p.prober.inquiries.open = map[haven.HostID]bool{}
	p.loop.dogs, p.loop.metrics = newDogs(), newLoopMetrics(d.Metrics)
	p.loop.kicked, p.loop.judged = make(chan struct{}, 1), make(chan struct{}, 1)
	p.loop.borrowers = make(chan chan lentJudge)
	// The VM list in a heartbeat may be two seconds old from an agent, and two intervals from a helper.
	p.loop.lists = newBeatLists(max(inventoryFresh, 2*d.Config.Heartbeat.Interval))
	return p
}
