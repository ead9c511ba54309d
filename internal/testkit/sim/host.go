package sim

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/operator/membership"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
	"github.com/haven-ha/haven/internal/testkit/simnet"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
)

// Host is a simulated machine with its BMC, disk, agent and helper.
type Host struct {
	ID      haven.HostID
	Addr    netip.Addr
	Others  []netip.Addr // see Scenario.SparePaths
	Machine *world.Machine
	BMC     *BMC
	Outlets []*BMC // one for each power supply; see Scenario.Supplies
	Witness bool
	UUID    string // the system UUID; empty for none

	saveDelay atomic.Int64 // see DelaySettings
	logDelay  atomic.Int64 // of each write to the Raft log

	c        *Cluster
	n        int
	net      *simnet.Machine
	creds    *pki.Credentials
	ca       *pki.CA
	cert     tls.Certificate // the helper's certificate
	raft     *election.MemStorage
	watchdog *watchdog
	units    units
	nfsGate  atomic.Pointer[nfsGate]       // nil unless this boot has attached it
	thawed   atomic.Pointer[chan struct{}] // closed when the machine thaws; nil while it is not frozen
	stuck    atomic.Pointer[chan struct{}] // closed when the Raft disk recovers; nil unless it hangs

	spare     atomic.Bool // not a member; see Scenario.Founders
	full      atomic.Bool // the data directory is full
	broken    atomic.Bool // see Fail
	badConfig atomic.Bool // see BreakConfig
	// dataDirLocked is set while the helper keeps agents from starting.
	dataDirLocked atomic.Bool
	noRelease     atomic.Bool // see BreakLockRelease
	uplink        guestUplink
	sensors       sensors
	records       atomic.Uint64 // read from stores
	sentInBoot    atomic.Pointer[sentInBoot]

	mu       sync.Mutex
	boot     haven.BootID // empty without power
	chassis  chassis
	disk     disk
	agent    *process
	helper   *process
	libHung  bool
	stopped  bool         // the agent stays down until StartAgent
	stopping haven.BootID // a boot whose shutdown has stopped the agent, so that no service starts in it again
	keptOff  bool         // a fault keeps its power off
	onAt     time.Time
	offAt    time.Time
}

// Boot returns the ID of the current boot, or "" if no kernel runs.
func (h *Host) Boot() haven.BootID {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.boot
}

func (h *Host) bootIs(b haven.BootID) bool { return b != "" && h.Boot() == b }

// Up reports whether the machine's agent runs.
func (h *Host) Up() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.agent != nil
}

// Agent returns the running agent, or nil.
func (h *Host) Agent() *agent.Agent {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.agent == nil {
		return nil
	}
	return h.agent.agent
}

// helperUp reports whether the machine's helper runs.
func (h *Host) helperUp() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.helper != nil
}

func (h *Host) frozen() bool { return h.thawed.Load() != nil }

// restartAfter is the pause before an agent that ended by itself starts again.
const restartAfter = 2 * time.Second

// PowerOff cuts the machine's power. If mains is set, the BMC loses power too.
func (h *Host) PowerOff(mains bool) {
	if mains {
		h.cutMains()
	}
	h.powerLost("its power is cut")
}

// ShutDown shuts the machine down cleanly, as systemctl poweroff does.
func (h *Host) ShutDown() {
	if err := h.prepareShutdown(); err != nil {
		h.c.Broken("%s does not shut down in good order: %v", h.ID, err)
	}
	h.endShutdown()
}

// endShutdown stops the machine's other services, and switches it off.
func (h *Host) endShutdown() {
	if h.c.s.Ceph {
		h.c.ceph.stopCleanly(h)
	}
	h.powerLost("it was shut down")
}

// prepareShutdown makes the agent announce a shutdown, handle its VMs and leave the cluster.
func (h *Host) prepareShutdown() error {
	a := h.Agent()
	if a == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	err := errors.Join(a.Announce(ctx, haven.LeaveShutdown), a.LeaveVMs(ctx, func(time.Duration) {}), a.Leave(ctx, haven.LeaveShutdown))
	if h.Agent() == a {
		h.c.check.noteShutdown(h.ID, h.Boot())
	}
	return err
}

// announcesShutdown reports whether the host's agent runs and has announced a shutdown.
func (h *Host) announcesShutdown() bool {
	a := h.Agent()
	return a != nil && a.Leaving() == haven.LeaveShutdown
}

func (h *Host) powerLost(why string) {
	h.mu.Lock()
	if h.boot == "" && !h.chassis.inPOST {
		h.mu.Unlock()
		return
	}
	h.chassis.inPOST = false
	a, p, boot := h.agent, h.helper, h.boot
	h.agent, h.helper, h.boot, h.offAt = nil, nil, "", time.Now()
	h.mu.Unlock()
	h.watchdog.powerLost()
	h.net.PowerOff() // First, so that peers get no connection reset from the killed processes.
	a.kill()
	p.kill()
	h.BMC.recordPower(false)
	h.c.trace.add(Event{At: h.c.Now(), What: Fault, Host: h.ID, Text: "no power: " + why})
	if h.LeaseInForce() {
		h.c.nfs.delayWrites(h, boot)
	}
	h.Machine.PowerOff()
	if h.nfsGate.Swap(nil) != nil && !h.c.nfs.hasSession(boot) { // Its locks have ended with its session.
		h.c.World.ReleaseLocks(h.ID)
	}
	h.thaw()
}

// keepOff keeps operators from giving the machine its power back.
func (h *Host) keepOff(keep bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.keptOff = keep
}

// PowerOn gives the machine its power back. It boots, and its programs start.
func (h *Host) PowerOn() {
	if h.broken.Load() {
		return
	}
	h.connectMains()
	if on, _ := h.Machine.On(); on || h.InPOST() || h.spare.Load() {
		return
	}
	h.plugIn()
	h.runPOST()
}

// startKernel begins a boot.
func (h *Host) startKernel() {
	h.thaw()
	h.net.PowerOn()
	h.bootGate()
	if h.c.s.Cuts {
		h.SetAccess(LUN, true) // as haven-unfence does
	}
	boot := h.Machine.PowerOn()
	h.BMC.recordPower(true)
	h.mu.Lock()
	h.boot, h.libHung, h.onAt = boot, false, time.Now()
	h.chassis.inPOST = false
	h.mu.Unlock()
	h.c.After(h.c.s.BootTakes, func() {
		if h.bootIs(boot) {
			h.mountWhenRunning(boot)
			h.startHelper(boot)
			h.startAgent(boot)
		}
	})
}

// mountWhenRunning mounts the VMs' storage. A machine that froze during its boot does so once it goes on.
// One that does not reach the NFS server tries again every second.
func (h *Host) mountWhenRunning(boot haven.BootID) {
	if h.c.s.NFS && !h.Witness && !h.onStorageNetwork() {
		h.c.After(time.Second, func() {
			if h.bootIs(boot) {
				h.mountWhenRunning(boot)
			}
		})
		return
	}
	thawed := h.thawed.Load()
	if thawed == nil {
		h.c.nfs.mount(h)
		return
	}
	h.c.wg.Go(func() {
		select {
		case <-*thawed:
			if h.bootIs(boot) {
				h.mountWhenRunning(boot)
			}
		case <-h.c.quit:
		}
	})
}

// bootGate clears the autostart flags that the agent has taken over, as haven-gate does before libvirt
// starts. It leaves the start of a recorded VM to the agent.
func (h *Host) bootGate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, record := range h.disk.taken {
		if record.Recorded && h.Machine.Autostarts(id) {
			record.Deferred, record.Autostart = true, true
			h.disk.taken[id] = record
		}
		h.Machine.Autostart(id, false)
	}
}

// Freeze simulates a kernel hang, or ends it. The chassis stays powered on, and the VMs resume writing
// when the hang ends.
func (h *Host) Freeze(frozen bool) {
	if !frozen {
		h.thaw()
		return
	}
	if h.Boot() == "" || h.frozen() {
		return
	}
	thawed := make(chan struct{})
	h.thawed.Store(&thawed)
	h.net.Freeze(true)
	h.Machine.Hang(true)
	h.Machine.FreezeGuests(true)
}

func (h *Host) thaw() {
	if thawed := h.thawed.Swap(nil); thawed != nil {
		h.mu.Lock()
		hung := h.libHung
		h.mu.Unlock()
		h.Machine.Hang(hung)
		h.Machine.FreezeGuests(false)
		h.net.Freeze(false)
		close(*thawed)
	}
}

// HangLibvirt makes libvirt hang or recover.
func (h *Host) HangLibvirt(hung bool) {
	h.mu.Lock()
	h.libHung = hung
	h.mu.Unlock()
	h.Machine.Hang(hung || h.frozen())
}

// HangDisk makes the disk that holds the Raft log hang or recover.
func (h *Host) HangDisk(hung bool) {
	if hung {
		ch := make(chan struct{})
		h.stuck.CompareAndSwap(nil, &ch)
		return
	}
	if ch := h.stuck.Swap(nil); ch != nil {
		close(*ch)
	}
}

// SlowDisk makes each write to the Raft log take d.
func (h *Host) SlowDisk(d time.Duration) { h.logDelay.Store(int64(d)) }

// FillDisk fills the system disk, or frees it. While it is full, all writes fail and no agent starts.
func (h *Host) FillDisk(full bool) { h.full.Store(full) }

// KillAgent ends the agent as SIGKILL does; the machine and its VMs live on.
// The agent stays down until StartAgent.
func (h *Host) KillAgent() {
	h.mu.Lock()
	p := h.agent
	h.agent, h.stopped = nil, true
	h.mu.Unlock()
	if p != nil {
		p.kill()
		h.c.emit(Event{What: AgentDown, Host: h.ID, Text: "killed"})
	}
}

// StartAgent starts the agent if it does not run.
func (h *Host) StartAgent() {
	h.mu.Lock()
	h.stopped = false
	boot, booted := h.boot, time.Since(h.onAt) >= h.c.s.BootTakes
	h.mu.Unlock()
	switch {
	case boot == "" || !booted: // It starts at the end of the boot.
	case h.stuck.Load() != nil: // The agent waits for its disk, but the caller must not.
		h.c.wg.Go(func() { h.startAgent(boot) })
	default:
		h.startAgent(boot)
	}
}

// LoseData wipes the agent's data directory. The agent must be down.
func (h *Host) LoseData() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.raft.Wipe()
	h.disk = disk{wiped: h.disk.wiped + 1, guard: h.disk.guard, guardLost: h.disk.guardLost} // The guard has a copy beside the configuration.
}

// startAgent starts the agent with a pprof label, so that a profile shows the cost of each host.
func (h *Host) startAgent(boot haven.BootID) {
	pprof.Do(context.Background(), pprof.Labels("host", string(h.ID)), func(context.Context) { h.runAgent(boot) })
}

func (h *Host) runAgent(boot haven.BootID) {
	h.mu.Lock()
	if h.boot != boot || h.agent != nil || h.stopped || h.stopping == boot || h.badConfig.Load() {
		h.mu.Unlock()
		return
	}
	if h.full.Load() || h.dataDirLocked.Load() { // An agent locks its directory and saves its new incarnation before anything else.
		h.mu.Unlock()
		h.again(boot)
		return
	}
	if h.disk.state == "" {
		h.disk.state = haven.StateID(fmt.Sprintf("state-%d-%d", h.n+1, h.disk.wiped))
	}
	h.disk.incarnation++
	state, incarnation := h.disk.state, h.disk.incarnation
	l := &processRun{h: h, boot: boot, gone: make(chan struct{}), began: time.Now()}
	p := &process{processRun: l, net: h.net.Process(), ended: make(chan struct{})}
	h.mu.Unlock()

	d := h.deps(p, state, incarnation)
	a, err := agent.New(d)
	if err != nil {
		h.c.trace.add(Event{At: h.c.Now(), What: AgentDown, Host: h.ID, Text: "does not start: " + err.Error()})
		p.net.Kill()
		h.again(boot)
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	p.agent, p.stop = a, stop
	h.mu.Lock()
	if h.boot != boot || h.agent != nil || h.stopped {
		h.mu.Unlock()
		stop()
		close(l.gone)
		p.net.Kill()
	} else {
		h.agent = p
		h.mu.Unlock()
		h.c.emit(Event{What: AgentUp, Host: h.ID, Boot: boot, Text: fmt.Sprintf("%s, %s.%d", boot, state, incarnation)})
	}
	h.c.wg.Go(func() {
		err := a.Run(ctx)
		close(p.ended)
		h.mu.Lock()
		own := h.agent == p
		if own {
			h.agent = nil
		}
		h.mu.Unlock()
		if own { // It ended by itself; systemd starts it again.
			p.kill()
			h.c.emit(Event{What: AgentDown, Host: h.ID, Text: fmt.Sprintf("ended by itself: %v", err)})
			if errors.Is(err, membership.ErrRemoved) {
				h.endRemoved()
			}
			h.again(boot)
		}
		answerLeft(a, 30*time.Second)
	})
}

func (h *Host) again(boot haven.BootID) {
	h.c.After(restartAfter, func() { h.startAgent(boot) })
}

func (h *Host) deps(p *process, state haven.StateID, incarnation haven.Incarnation) agent.Deps {
	c, l := h.c, p.processRun
	l.ioTimeout = func() time.Duration { return p.config.IOTimeout() } // p.config is set below
	d := agent.Deps{
		OpenStore: l.openStore,
		Config:    c.config, Host: h.ID, Boot: l.boot, UUID: h.UUID, Version: "sim", State: state, Incarnation: incarnation,
		Net: p.net, Credentials: h.creds, GossipKeys: []cluster.Key{c.key},
		Raft:    election.WithFaults(h.raft, func(op election.Op) error { return h.diskWaits(l, op) }),
		Journal: journal{l}, Taken: taken{l}, Departures: departures{l}, Room: h.room, Space: fakehost.Space, Fences: l.fences,
		Boottime: h.uptimeClock(), Metrics: prom.NewMetrics(),
		Log: slog.New(logHandler{c: c, host: h.ID, level: c.level}),
		Applied: func(at ledger.Position, entry []byte, results []error) {
			if !l.dead() {
				c.must(c.historyOf(h).applied(p.agent.Ledger(), at, entry, results))
				c.applied(h, at, entry, results)
			}
		},
		Asked: func(entry []byte) func(consensus.Outcome) { return c.historyOf(h).asked(l, entry) },
	}
	d.Services, d.SentMessages = services{l}, sentStores(l)
	d.LastAlive = stamps{l}
	d.Platform = c.cloud.opener(l)
	d.Disks = vmDisks{c.pool, l}
	if !h.Witness {
		d.Hypervisor = fakehost.Host{
			Machine: h.Machine, Libvirt: hypervisor{l, h.Machine.Hypervisor()}, Storage: files{l},
			DiskErrors: diskHistories{l}, IOTimeout: l.ioTimeout,
		}.Hypervisor(&d)
		d.Hypervisor.GuestNetworks = guestPort{l}
		d.Hypervisor.GuestObserver = guestObserver{l, h.Machine.GuestObserver()}
		d.Hypervisor.Starts = l.checkStarts(d.Hypervisor.Starts)
		p.connectGuard(d.Hypervisor.Guard)
		d.Hypervisor.Reset = func() error { return h.resetItself(l) }
		if c.s.Sensors {
			d.KernelParts = func() []haven.Part { return h.readParts(haven.SourceKernel) }
		}
		if c.s.Watchdogs {
			d.Watchdog = h.watchdog.deps(l)
		}
	}
	l.attachMounts(&d)
	h.openSettings(l, &d)
	p.config = config.NewLive(d.Config)
	d.Live, d.Helper = p.config, h.askHelper(p)
	if c.s.StorageLeases {
		h.attachLease(p, &d)
	}
	if w := d.Config.Hosts[h.ID].Fencing.Watchdog; d.Watchdog != nil && d.Config.Managed() && w.Device != "" {
		d.Watchdog.Terms = watchdogTerms(w, d.Watchdog.Left)
	}
	d.Stores, _ = d.OpenStore.All(d.Config) // Opening a simulated store cannot fail.
	if before := d.Config; c.s.Wrap != nil {
		if c.s.Wrap(h, &d); d.Config != before {
			p.config = config.NewLive(d.Config)
			d.Live = p.config
		}
	}
	return d
}

// uptimeClock returns the clock of the present boot.
func (h *Host) uptimeClock() func() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	origin := h.onAt
	return func() time.Duration { return time.Since(origin) }
}

// diskWaits injects disk faults. It is called before each storage operation of Raft.
func (h *Host) diskWaits(l *processRun, op election.Op) error {
	if d := time.Duration(h.logDelay.Load()); d > 0 && op == election.OpWriteLog {
		select {
		case <-time.After(d):
		case <-l.gone:
		}
	}
	for {
		ch := h.stuck.Load()
		switch {
		case op == election.OpReadLog && l.dead():
			return nil
		case op == election.OpWriteState && l.dead():
			// Raft panics when it cannot write its term, so end the killed process's goroutine instead.
			runtime.Goexit()
		case l.dead():
			return errGone
		case ch == nil && (op == election.OpWriteLog || op == election.OpWriteState || op == election.OpWriteSnapshot):
			return h.room()
		case ch == nil:
			return nil
		}
		select {
		case <-*ch:
		case <-l.gone:
		}
	}
}

// ledgerCopy returns the running agent's copy of the ledger, or nil.
func (h *Host) ledgerCopy() *ledger.Store {
	if a := h.Agent(); a != nil {
		return a.Ledger()
	}
	return nil
}

// leads returns the agent's term, and whether the agent is master and ready.
func (h *Host) leads() (haven.Term, bool) {
	if a := h.Agent(); a != nil {
		return a.MasterTerm()
	}
	return haven.Term{}, false
}

// fencing reports whether this host's copy of the ledger has a pending power command for target.
func (h *Host) fencing(target haven.HostID) (out bool) {
	a := h.Agent()
	if a == nil {
		return false
	}
	a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
		for _, in := range s.OpenIncidents() {
			if _, pending := in.PendingAttempt(); pending && in.Host == target {
				out = true
			}
		}
	})
	return out
}

var errNoMaster = errors.New("no master")

var _ vmrestart.Journal = journal{}
