package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/consensus/quorum"
	"github.com/haven-ha/haven/internal/agent/detect/isolation"
	"github.com/haven-ha/haven/internal/agent/operator/pending"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/flight"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/events"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Agent is one host's part in the cluster.
type Agent struct {
	d                     Deps
	cfg                   *config.Config
	log                   *slog.Logger
	clock                 clock
	metrics               loopMetrics
	noticeCount, requests *prom.Counter
	phases                *prom.Histogram
	// configSHA is the fingerprint of the shared settings in cfg.
	configSHA string

	ledger    *ledger.Store
	packer    ledger.Packer
	events    *events.Log
	mux       *tlsmux.Mux
	transport *http.Transport
	client    *client.Client
	peers     *peer.Calls
	sessions  *api.Sessions
	refusals  *obs.Refusals
	cluster   *cluster.Cluster
	election  *election.Node
	monitors  []*storagebeat.Monitor
	searches  []*search // one for each monitor
	glances   sync.Pool // see glance
	executor  *vmrestart.Executor
	moves     *moves
	arrivals  *arrivals
	watch     *watcher
	offering  *offering
	// conditions are what VMs elsewhere wait for of VMs here, awaited what this agent, as
	// master, wants others to find out.
	conditions *conditions
	pulses     *pulses
	awaited    atomic.Pointer[map[haven.HostID][]recovery.Condition]
	detector   *detector.Machine
	recorder   *flight.Recorder // nil: nothing is recorded
	power      *power
	relays     *relays
	pills      *pills
	// ownFences are the devices as this host reaches them. Fences can also go through another agent.
	fences, ownFences map[haven.HostID][][]FenceDevice
	ev                *evidence
	dogs              *dogs
	loop              loopWatch
	quiet             *obs.Throttle
	kinds             notify.Catalogue
	asked             asked
	disks             *diskWatches // suspects whose disks are read here
	// diskEvidence is what was told of suspects' disks to this agent as master.
	diskEvidence *diskEvidence
	capacity     capacity
	borrowers    chan chan lentJudge // who wants the judge's memory
	examining    chan struct{}       // holds a token during an examination of all hosts
	devices      deviceTests
	taken        *takings
	copies       copies
	unread       unread
	boarding     boarding
	keysTurn     chan struct{}   // held while the gossip keys of this host change
	rotating     chan struct{}   // held while this master changes those of all hosts
	dutyTurn     chan struct{}   // held by the duty loop at work, and by a restore of the ledger
	planning     chan struct{}   // held while an operator's "what if" is answered: each is work
	newest       atomic.Uint64   // generation that a host has told of
	dog          *dog            // nil: there is no watchdog
	selfTold     isolation.State // the isolation loop's own: of what people were told

	pendingActs  *pending.Queue
	otherMasters atomic.Pointer[[]quorum.OtherMaster]

	roster    roster
	self      atomic.Pointer[selfView]
	judgement atomic.Pointer[judged]
	reign     atomic.Pointer[leadership] // set while this agent is master and ready
	dataDisk  atomic.Pointer[dataDiskState]
	releasing atomic.Bool                        // this isolated host stops its VMs, as configured
	protects  atomic.Pointer[[]haven.VMStanding] // what the master told last to be protected here
	mastery   *mastery                           // the duty loop's own
	decided   atomic.Uint64                      // the ledger's index after the duty loop's last decisions
	lists     *beatLists                         // the judge loop's own
	dogCounts dogCounts                          // the judge loop's own
	inputs    []detector.Host                    // the judge loop's own: the last turn's, to be written over
	expected  []haven.HostID                     // the judge loop's own: whose beats are expected
	// otherMaster is the judge loop's own: the last master that this agent was not itself.
	otherMaster haven.HostID
	done        chan *ended
	kicked      chan struct{}
	reloaded    chan struct{} // secrets may be others now
	judged      chan struct{} // there is a new judgement
	newMaster   chan struct{}
	reporting   atomic.Pointer[underway] // the report that is being made, if any
	stirred     atomic.Bool              // something happened since the master's work was done last
	looked      time.Time                // the judge loop's own: see rests
	roused      bool                     // likewise: it was kicked since it judged last
	inquiries   inquiries                // likewise
	standing    chan standing            // the latest that a master wants of this host's definitions
	fatal       chan error
	owned       sync.WaitGroup // goroutines that answer to nobody else

	current    atomic.Pointer[mastery] // the state of the latest term; see masterState
	leadMu     sync.Mutex              // guards firstLed and coldLed
	watchMu    sync.Mutex              // guards troubled
	sent       *sentPills
	progressMu sync.Mutex
	progress   map[haven.VMID]haven.MigrationReport // the latest report of each migration's source
	mu         sync.Mutex
	isTold     bool
	troubled   []haven.HostID // as the master said last
	rejected   string
	leave      haven.LeaveReason
	// leaveTold says that a master took a report with it since tellLeaving began.
	leaveTold bool
	made      uint64 // reports
	// asks is what they want of the ledger for the watchdog, since the one so numbered.
	asks      haven.Watchdog
	asksSince uint64
	firstLed  time.Time // when this agent first knew a master
	coldLed   bool      // and that was itself
}

// closePort closes the port of an agent that never runs.
func (a *Agent) closePort() error {
	ended, end := context.WithCancel(context.Background())
	end()
	return a.mux.Run(ended)
}

func (a *Agent) openExecutor() (err error) {
	a.executor, err = vmrestart.NewExecutor(vmrestart.ExecutorConfig{
		Host: a.d.Host, Boot: a.d.Boot, State: a.d.State, Lease: a.cfg.Raft.Lease, Boottime: a.d.Boottime,
		ProbeTimeout: 5 * time.Second, ConfirmTimeout: 15 * time.Second, StartTimeout: startTimeout,
		Parallel:   min(a.cfg.Restart.MaxStartsInFlight, libvirt.MostStarts), // Who waits has not asked the master yet.
		Hypervisor: a.d.Hypervisor, Prober: a.d.Probe, Master: confirmer{a}, Journal: a.d.Journal, Log: a.d.Log,
	})
	return err
}

// Ledger is this agent's copy of the ledger, to look at.
func (a *Agent) Ledger() *ledger.Store { return a.ledger }

// confirmer lets the executor, which is opened first, reach the part that confirms orders.
type confirmer struct{ a *Agent }

// Leave tells everybody why this agent is about to stop. The caller ends Run's
// context afterwards, and then the stores get a farewell beat that says the
// same. It takes a few seconds at most.
func (a *Agent) Leave(ctx context.Context, reason haven.LeaveReason) error {
	return a.depart(ctx, reason)
}

// New opens the agent's ports, stores and Raft log. If it fails, it closes what it opened. After
// it succeeds, Run must be called once.
func New(d Deps) (_ *Agent, err error) {
	d.Version = plainVersion(d.Version)
	self, ok := d.Config.Host(d.Host)
	if !ok {
		return nil, fmt.Errorf("host %q is not in the hosts section of the configuration", d.Host)
	}
	a := newAgent(d)
	var opened []func() error
	defer func() {
		for i := len(opened) - 1; err != nil && i >= 0; i-- {
			err = errors.Join(err, opened[i]())
		}
	}()
	if err = a.openPort(self); err != nil {
		return nil, fmt.Errorf("open API port: %w", err)
	}
	opened = append(opened, a.closePort)
	if err = a.openExecutor(); err != nil {
		return nil, err
	}
	a.assemble()
	a.servePeers()
	a.loadTakings()
	a.openPendingActs()
	a.measure(d.Metrics)
	if err = a.openDetector(); err != nil {
		return nil, err
	}
	if err = a.openSelfFencing(); err != nil {
		return nil, err
	}
	if err = a.openGossip(self); err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	opened = append(opened, a.cluster.Close)
	if err = a.openMonitors(); err != nil {
		return nil, fmt.Errorf("open stores: %w", err)
	}
	if err = a.openElection(self); err != nil {
		return nil, fmt.Errorf("open election: %w", errors.Join(a.ledger.Broken(), err))
	}
	return a, nil
}

// newAgent makes the shared objects that need no I/O.
func newAgent(d Deps) *Agent {
	a := &Agent{d: d, fatal: make(chan error, 1)}
	a.cfg, a.log, a.quiet, a.clock = d.Config, d.Log, obs.NewThrottle(), newClock()
	a.ledger, a.ev, a.watch = ledger.NewStore(), newEvidence(), newWatcher(d.Hypervisor, d.Host, d.Boot)
	refused := d.Metrics.Counter("refused_total", "Connections and requests that were refused, by kind.", "kind")
	a.requests, a.refusals = newRequestCounter(d.Metrics), obs.NewRefusals(d.Log, func(kind string) { refused.Inc(kind) })
	return a
}

// openPort listens on the API port, which also carries Raft, reports and migrations, and sets up
// the calls to other agents.
func (a *Agent) openPort(self config.Host) (err error) {
	d := &a.d
	a.mux, err = tlsmux.Listen(tlsmux.Config{
		Stack: d.Net, Addr: netip.AddrPortFrom(self.Address, uint16(d.Config.API.Port)).String(),
		Credentials: d.Credentials, Log: d.Log, Refusals: a.refusals,
		Known: func(id haven.HostID) bool { _, ok := d.Config.Host(id); return ok }, Hosts: len(d.Config.Hosts),
	})
	if err != nil {
		return err
	}
	a.transport = tlsmux.NewTransport(d.Net, d.Credentials, a.apiAddress)
	a.client = client.New(a.transport)
	a.peers = peer.New(d.Host, a.client)
	return nil
}

// assemble builds the parts. It does no I/O.
func (a *Agent) assemble() {
	d := &a.d
	a.offering = newOffering()
	a.events = events.NewLog()
	a.kinds, a.noticeCount = notify.NewCatalogue(), newNoticeCounter(d.Metrics)
	a.power, a.relays, a.reloaded = newPower(d.Fences), newRelays(), make(chan struct{}, 1)
	a.ownFences, a.fences = d.Fences, a.throughOthers(d.Fences)
	a.disks = newDiskWatches(d.Config.Detection.DiskIdle, d.Config.Detection.DiskRepeats)
	a.diskEvidence = newDiskEvidence()
	a.inquiries.open = map[haven.HostID]bool{}
	a.dogs, a.metrics = newDogs(), newLoopMetrics(d.Metrics)
	a.kicked, a.judged = make(chan struct{}, 1), make(chan struct{}, 1)
	a.borrowers = make(chan chan lentJudge)
	// The VM list in a heartbeat may be two seconds old from an agent, and two intervals from a helper.
	a.lists = newBeatLists(max(inventoryFresh, 2*d.Config.Heartbeat.Interval))
	a.standing = make(chan standing, 1)
	a.moves, a.arrivals = newMoves(), newArrivals()
	a.conditions, a.pulses = newConditions(), newPulses(d.Config.Response.GuestHung.Silence)
	a.keysTurn, a.rotating = make(chan struct{}, 1), make(chan struct{}, 1)
	a.newMaster = make(chan struct{}, 1)
	a.sent = newSentPills()
	a.progress = map[haven.VMID]haven.MigrationReport{}
	a.done, a.dutyTurn = make(chan *ended, doneQueueLimit), make(chan struct{}, 1)
	a.phases = newPhaseHistogram(d.Metrics)
	a.planning = make(chan struct{}, 1)
	a.examining = make(chan struct{}, 1)
	a.sessions = api.NewSessions(a)
	a.configSHA = d.Config.Fingerprint()
}

func (c confirmer) Confirm(ctx context.Context, o haven.Order, boot haven.BootID, state haven.StateID) error {
	return c.a.confirmOrder(ctx, o, boot, state)
}

// Close releases what New opened. It is for an agent that is never run.
func (a *Agent) Close() error {
	return errors.Join(a.election.Close(), a.cluster.Close(), a.closePort())
}

// Leaving is what was announced last; LeaveNone when nothing was.
func (a *Agent) Leaving() haven.LeaveReason { return a.leaving() }
