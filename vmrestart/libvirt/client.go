package libvirt

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt/qemuproc"
)

// Options configure a [Client].
type Options struct {
	// Socket is libvirtd's stream socket, such as /run/libvirt/libvirt-sock. For that
	// default, virtqemud's socket is preferred; see Dial.
	Socket string
	// URI names the driver to open; empty means qemu:///system.
	URI string
	// Host and Boot are written into inventories.
	Host haven.HostID
	Boot haven.BootID
	// ProcRoot is where the process table is read; empty means /proc.
	ProcRoot string
	// SysRoot is where the kernel shows network devices; empty means /sys.
	SysRoot string
	// SaveDir is where libvirt keeps managed-save images; empty means
	// /var/lib/libvirt/qemu/save, where qemu:///system keeps them.
	SaveDir string
	// ConfigDir is where libvirt keeps definitions; empty means /etc/libvirt/qemu, as for qemu:///system.
	// A definition is read again when its file changes, because libvirt sends no event when a snapshot
	// switches a disk to another file.
	ConfigDir string
	// StateDir is where libvirt keeps the state of active domains; empty means /run/libvirt/qemu, as for
	// qemu:///system. libvirt rewrites a domain's file when a migration begins or a device or image
	// changes, so a domain need not be queried while its file is unchanged.
	StateDir string
	// LogDir is where libvirt keeps each domain's log; empty means /var/log/libvirt/qemu.
	LogDir string
	// Starts is how many control calls may be in libvirtd at once, at most MostStarts;
	// 0 means 4.
	Starts int
	// ConnectLimit bounds one attempt to connect; 0 means 20 s. It is long on purpose: a pending attempt
	// succeeds as soon as a hung libvirtd recovers, whereas many short ones fill its backlog.
	ConnectLimit time.Duration
	// ReadHold and ControlHold bound how long a call keeps its connection even if its caller has given up;
	// 0 means 2 and 10 minutes. They are long because each expiry lets a new call block one more worker of
	// libvirtd. A start on hung storage has been seen to take 9 minutes.
	ReadHold, ControlHold time.Duration
	// DefinitionAge is the longest time for which a definition's checksum is cached if the domain has no event
	// and its file is not visible. It is also how long Poll may reuse an inventory; 0 means 10 s. Reading a
	// definition costs libvirtd 0.4 ms, which matters with hundreds of VMs.
	DefinitionAge time.Duration
	// Images tests and takes locks on images. Nil does so in this process, and
	// if ProcRoot is set, below the root directory of its first process.
	Images ImageLocks
	Net    netx.Stack
	Log    *slog.Logger
}

func (o Options) withDefaults() Options {
	set := func(d *time.Duration, v time.Duration) {
		if *d <= 0 {
			*d = v
		}
	}
	set(&o.ConnectLimit, 20*time.Second)
	set(&o.ReadHold, 2*time.Minute)
	set(&o.ControlHold, 10*time.Minute)
	set(&o.DefinitionAge, 10*time.Second)
	if o.URI == "" {
		o.URI = string(lv.QEMUSystem)
	}
	if o.Images == nil {
		o.Images = imagelock.Files{}
		if o.ProcRoot != "" {
			o.Images = imagelock.Files{Root: o.ProcRoot + "/1/root"}
		}
	}
	if o.ProcRoot == "" {
		o.ProcRoot = "/proc"
	}
	if o.SysRoot == "" {
		o.SysRoot = "/sys"
	}
	if o.SaveDir == "" {
		o.SaveDir = "/var/lib/libvirt/qemu/save"
	}
	if o.ConfigDir == "" {
		o.ConfigDir = "/etc/libvirt/qemu"
	}
	if o.StateDir == "" {
		o.StateDir = "/run/libvirt/qemu"
	}
	if o.LogDir == "" {
		o.LogDir = "/var/log/libvirt/qemu"
	}
	if o.Starts <= 0 {
		o.Starts = 4
	}
	if o.Net == nil {
		o.Net = netx.Real{}
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}

// MostStarts is what remains of libvirtd's 20 max_workers after the 13 connections for inventory,
// jobs, probes, slow queries, storage pools and migrations. Those for guest agents, pings and lookups are not
// counted: they delay a call only while all those connections are busy too.
const MostStarts = 7

// Client is a client of one libvirtd. It is safe for concurrent use, and its methods return when their
// context ends, even if libvirtd hangs. Connections are opened on first use.
type Client struct {
	opts   Options
	base   context.Context
	cancel context.CancelFunc
	hints  chan struct{}
	procs  *qemuproc.Scanner
	size   atomic.Pointer[hostSize]
	polled atomic.Pointer[cachedInventory] // nil: the next Poll reads everything
	// listings counts the reads of all domains that have begun, and listed is the latest one that succeeded.
	listings atomic.Uint64
	listed   atomic.Pointer[domainList]
	// socketAcceptedAt is when the socket last accepted a connection from Dormant.
	socketAcceptedAt atomic.Pointer[time.Time]
	// pendingStatsDomain is the domain that has not answered a query of DiskRequests, or nil.
	pendingStatsDomain atomic.Pointer[lv.Domain]
	diskErrors         diskErrorLog
	resets             resetLog
	panics             panicLog

	inventory, jobs, probe, control *pool
	// lookups is for the state of one domain. A hook may wait for such a call, so it must not queue behind one
	// that waits for the hook.
	lookups *pool
	// slowCalls is for queries that may take long.
	slowCalls *pool
	// guestAgentConns is for calls that a guest answers, and so can block at will.
	guestAgentConns *pool
	// pings is for the calls that test whether a QEMU answers.
	pings *pool
	// migrationConns has one connection for each migration, for its whole duration. migrationControlConns is for querying and
	// aborting migrations, and for snapshot and checkpoint metadata.
	migrationConns, migrationControlConns *pool
	// storage is for starts and refreshes of storage pools, which may hang.
	storage *pool
	// firmwareReservations has its own lock.
	firmwareReservations firmwareReservations
	// precheckLock is held while a call of PrecheckMigration is in libvirtd.
	precheckLock chan struct{}

	mu                     sync.Mutex
	starting               map[haven.VMID]struct{}      // starts and migrations whose call has not ended
	unreportedFailures     map[haven.VMID]startFailure  // failed starts that no caller has been told of
	pendingVMCalls         map[haven.VMID]struct{}      // pending calls of callOncePerVM
	storageQueriesResumeAt time.Time                    // storage queries fail at once until this time
	pendingJobQueries      map[lv.UUID]struct{}         // pending job queries of the inventory
	defs                   map[lv.UUID]cachedDefinition // the inventory's cache of definitions
	events                 map[lv.UUID]int              // counts the events of each domain in that cache
	stopReasons            map[lv.UUID]cachedStopReason // the inventory's cache of what the logs say
	jobless                map[lv.UUID]fileVersion      // state files at which domains were found to have no job
	active                 map[haven.VMID]inventoried   // the active domains of the latest inventory
	changeCount            int                          // counts the hints
	caps                   capabilities
	pendingGuestCalls      map[haven.VMID]struct{}   // guests with a pending request
	reservedResources      map[string]haven.VMID     // ports, tap names and CIDs of starts that have not ended
	preparing              map[string]poolCall       // by the name of the storage pool
	failedNetworks         map[string]networkFailure // by name
}

// New makes a client; it does not connect yet.
func New(o Options) *Client {
	o = o.withDefaults()
	base, cancel := context.WithCancel(context.Background())
	c := &Client{
		opts: o, base: base, cancel: cancel,
		hints:              make(chan struct{}, 1),
		failedNetworks:     map[string]networkFailure{},
		precheckLock:       make(chan struct{}, 1),
		procs:              qemuproc.NewScanner(o.ProcRoot),
		starting:           map[haven.VMID]struct{}{},
		unreportedFailures: map[haven.VMID]startFailure{},
		pendingVMCalls:     map[haven.VMID]struct{}{},
		pendingJobQueries:  map[lv.UUID]struct{}{},
		defs:               map[lv.UUID]cachedDefinition{},
		events:             map[lv.UUID]int{},
		stopReasons:        map[lv.UUID]cachedStopReason{},
		jobless:            map[lv.UUID]fileVersion{},
		pendingGuestCalls:  map[haven.VMID]struct{}{},
		reservedResources:  map[string]haven.VMID{},
		preparing:          map[string]poolCall{},
	}
	c.inventory = newPool(base, "inventory", &c.opts, 1, o.ReadHold)
	c.jobs = newPool(base, "jobs", &c.opts, 3, o.ReadHold)
	c.probe = newPool(base, "probe", &c.opts, 1, o.ReadHold)
	c.lookups = newPool(base, "lookups", &c.opts, 1, o.ReadHold)
	c.control = newPool(base, "control", &c.opts, o.Starts, o.ControlHold)
	c.slowCalls = newPool(base, "slow calls", &c.opts, 2, o.ReadHold)
	c.guestAgentConns = newPool(base, "guest agents", &c.opts, 2, o.ReadHold)
	c.pings = newPool(base, "pings", &c.opts, maxBlockedPings, o.ReadHold)
	c.migrationConns = newPool(base, "migration", &c.opts, MostMigrations, moveHold)
	c.migrationControlConns = newPool(base, "migration control", &c.opts, MostMigrations, o.ReadHold)
	c.storage = newPool(base, "storage", &c.opts, storageCalls, storageHold)
	return c
}

// Options returns the client's options, with the defaults filled in.
func (c *Client) Options() Options { return c.opts }

// closeLimit bounds Close. A call that takes longer is stuck in the client library.
const closeLimit = 5 * time.Second

// Close ends every connection and every call, and waits a few seconds at most
// for their goroutines. A start that is under way goes on inside libvirtd.
func (c *Client) Close() {
	c.cancel()
	pools := []*pool{
		c.inventory, c.jobs, c.probe, c.lookups, c.control, c.slowCalls, c.guestAgentConns, c.pings,
		c.migrationConns, c.migrationControlConns, c.storage,
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, p := range pools {
			p.closeAll()
			p.callGoroutines.Wait()
		}
	}()
	select {
	case <-done:
	case <-time.After(closeLimit):
		c.opts.Log.Error("libvirt calls are still blocked after their connections were closed")
	}
}

// Hints returns a channel that receives a value when domains may have changed: after an event, or
// after the event connection was opened again. Hints are coalesced. The channel is never closed, and
// receives nothing unless Run is running.
func (c *Client) Hints() <-chan struct{} { return c.hints }

func (c *Client) signalChange() {
	c.mu.Lock()
	c.changeCount++
	c.mu.Unlock()
	select {
	case c.hints <- struct{}{}:
	default:
	}
}

// handleEvent outdates the cached definition of an event's domain, and sends a hint. I/O errors and resets are only
// counted: they change no inventory, and a guest can cause any number of them.
func (c *Client) handleEvent(procedure uint32, body []byte) {
	if procedure == procRebootEv {
		c.resets.record(time.Now(), body)
	}
	if procedure == procIOErrorEv || procedure == procRebootEv {
		c.diskErrors.record(procedure, body)
		return
	}
	if procedure == procLifecycleEv {
		c.panics.record(body)
	}
	r := xdrReader{rest: body}
	if uuid := r.eventDomain(); r.truncated {
		c.outdateAllDefinitions()
	} else {
		c.outdateDefinition(uuid)
	}
	c.signalChange()
}

// Run keeps a connection for events until ctx or the client ends.
func (c *Client) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.base, cancel)()
	delay := firstRetry
	for ctx.Err() == nil {
		began := time.Now()
		err := c.listen(ctx)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > c.opts.ConnectLimit {
			delay = firstRetry
		}
		c.opts.Log.Debug("no events from libvirtd", "error", err, "retry_in", delay)
		wait := time.NewTimer(delay)
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
		}
		delay = min(2*delay, 5*time.Second)
	}
}

// registerEvents asks for the events that change an inventory, and for those of TakeDiskErrors and TakeResets.
func registerEvents(l *lv.Libvirt) error {
	if _, err := l.ConnectDomainEventCallbackRegisterAny(int32(lv.DomainEventIDLifecycle), nil); err != nil {
		return err
	}
	for _, id := range []lv.DomainEventID{
		lv.DomainEventIDDeviceAdded, lv.DomainEventIDDeviceRemoved, lv.DomainEventIDBlockJob2,
		lv.DomainEventIDDiskChange, lv.DomainEventIDTrayChange, lv.DomainEventIDIoErrorReason, lv.DomainEventIDReboot,
	} {
		// If libvirt refuses one of these, the others still work, and its state files show changed devices.
		if _, err := l.ConnectDomainEventCallbackRegisterAny(int32(id), nil); err != nil && !FromLibvirt(err) {
			return err
		}
	}
	return nil
}

// listen opens one connection for events, and returns when it ends.
func (c *Client) listen(ctx context.Context) error {
	s, err := c.opts.connect(ctx, c.opts.ConnectLimit, c.handleEvent)
	if err != nil {
		return err
	}
	defer s.logout()
	defer c.diskErrors.forgetPauses() // A VM may be paused again, for another reason, before the next connection.
	defer c.panics.forget()
	registered := make(chan error, 1)
	go func() { registered <- registerEvents(s.l) }()
	limit := time.NewTimer(c.opts.ConnectLimit)
	defer limit.Stop()
	select {
	case err = <-registered:
	case <-limit.C:
		err = errTimeout
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		s.close() // This ends the call that may still be waiting.
		return err
	}
	c.outdateAllDefinitions() // Events from before the connection were missed.
	c.signalChange()
	select {
	case <-s.g.dead:
		return haven.ErrUnavailable
	case <-ctx.Done():
		return ctx.Err()
	}
}
