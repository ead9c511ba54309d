package minicluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/hostinfo/departures"
	"github.com/haven-ha/haven/internal/hostinfo/diskhealth"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart"
)

// Host is one machine of the cluster with everything on it.
type Host struct {
	ID      haven.HostID
	Addr    netip.Addr
	Machine *world.Machine
	BMC     *ipmitest.BMC

	c     *Cluster
	creds *pki.Credentials
	pair  pki.Pair
	hung  atomic.Pointer[chan struct{}] // storage hangs until it is closed
	// readOnly is set while the machine can read the store, and write nothing.
	readOnly atomic.Bool
	resets   atomic.Int64
	// ownConfig replaces the cluster's configuration for the agent; see Reconfigure.
	ownConfig atomic.Pointer[config.Config]
	spare     atomic.Bool               // see Options.Spare
	nfs       atomic.Pointer[nfsClient] // nil without power, on a witness, and without Options.Lease

	booting sync.Mutex // one boot at a time

	mu     sync.Mutex
	agent  *life
	helper *life
	dying  []*life // of an earlier boot; they still hold ports and files
	losses int     // of power, counted
	lives  int
	cut    bool // off the network by a fault, not by power
}

// life is one run of a process.
type life struct {
	agent *agent.Agent
	stop  context.CancelFunc
	ended chan struct{}
}

func (l *life) end() {
	if l != nil {
		l.stop()
		<-l.ended
	}
}

// PowerOn gives a machine its power back; it boots.
func (h *Host) PowerOn() error {
	h.BMC.SetPower(true)
	return h.boot()
}

// PowerOff cuts a machine's power. Its BMC has power of its own and says so.
func (h *Host) PowerOff() {
	h.BMC.SetPower(false)
	h.powerLost()
}

// boot starts what a machine starts when it boots: the helper and the agent.
func (h *Host) boot() error {
	h.booting.Lock()
	defer h.booting.Unlock()
	h.mu.Lock()
	dying, losses := h.dying, h.losses
	h.dying = nil
	h.mu.Unlock()
	for _, l := range dying {
		<-l.ended
	}
	h.mu.Lock()
	again := h.losses != losses
	if !again {
		h.mountNFS(h.Machine.PowerOn())
		h.c.Net.Cut(h.Addr, h.cut)
	}
	h.mu.Unlock()
	if again {
		return nil // The power went again meanwhile.
	}
	if err := h.startHelper(); err != nil {
		return err
	}
	return h.StartAgent()
}

// powerLost stops everything on a machine immediately, without notifying other hosts.
func (h *Host) powerLost() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.losses++
	h.c.Net.Cut(h.Addr, true)
	h.Machine.PowerOff()
	h.nfs.Store(nil)
	// Stopping takes a moment, but the machine is already disconnected, so other hosts
	// see no further activity.
	for _, l := range []*life{h.agent, h.helper} {
		if l != nil {
			l.stop()
			h.dying = append(h.dying, l)
		}
	}
	h.agent, h.helper = nil, nil
}

// CutNetwork pulls the machine's management network cable, or puts it back.
func (h *Host) CutNetwork(cut bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cut = cut
	if on, _ := h.Machine.On(); on {
		h.c.Net.Cut(h.Addr, cut)
	}
}

// NetworkCut says whether the machine's cable is pulled.
func (h *Host) NetworkCut() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.cut
}

// StoreHangs says whether the machine's storage hangs.
func (h *Host) StoreHangs() bool { return h.hung.Load() != nil }

// HangStore makes the machine's storage hang, or answer again.
func (h *Host) HangStore(hang bool) {
	old := h.hung.Load()
	switch {
	case hang && old == nil:
		ch := make(chan struct{})
		h.hung.Store(&ch)
	case !hang && old != nil && h.hung.CompareAndSwap(old, nil):
		close(*old)
	}
}

// KillAgent ends the agent as SIGKILL would; the machine and its VMs live on.
func (h *Host) KillAgent() {
	h.mu.Lock()
	a := h.agent
	h.agent = nil
	h.mu.Unlock()
	a.end()
}

// StopAgent stops the agent gracefully.
func (h *Host) StopAgent(ctx context.Context) error {
	h.mu.Lock()
	a := h.agent
	h.agent = nil
	h.mu.Unlock()
	if a == nil {
		return nil
	}
	err := a.agent.Leave(ctx, haven.LeaveStopped)
	a.end()
	return err
}

// AgentRuns says whether the machine's agent runs.
func (h *Host) AgentRuns() bool { return h.Agent() != nil }

// Agent is the machine's agent, to look at; nil while none runs.
func (h *Host) Agent() *agent.Agent {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.agent == nil {
		return nil
	}
	return h.agent.agent
}

// StartAgent starts the agent of a machine that has power.
func (h *Host) StartAgent() (err error) {
	pprof.Do(context.Background(), pprof.Labels("host", string(h.ID)), func(context.Context) { err = h.startAgent() })
	return err
}

func (h *Host) startAgent() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	on, boot := h.Machine.On() // After this point, a power loss also stops the new agent.
	if !on || h.agent != nil {
		return nil
	}
	h.lives++
	deps, closeDeps, err := h.deps(boot)
	if err != nil {
		return fmt.Errorf("start agent on %s: %w", h.ID, err)
	}
	if h.c.opts.Deps != nil {
		h.c.opts.Deps(&deps)
	}
	a, err := agent.New(deps)
	if err != nil {
		closeDeps()
		return fmt.Errorf("start agent on %s: %w", h.ID, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &life{agent: a, stop: stop, ended: make(chan struct{})}
	h.agent = l
	h.c.wg.Go(func() {
		defer close(l.ended)
		defer closeDeps()
		if err := a.Run(ctx); err != nil {
			deps.Log.Error("agent ended", "error", err)
		}
	})
	return nil
}

func (h *Host) deps(boot haven.BootID) (d agent.Deps, closeAll func(), err error) {
	c := h.c
	log := c.opts.Log(h.ID)
	dir := c.DataDir(h.ID)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return d, nil, err
	}
	orders := vmrestart.FileJournal{Path: filepath.Join(dir, "orders.json")}
	d = agent.Deps{
		Config: h.config(), Host: h.ID, Boot: boot, Version: "demo", Net: c.Net.Stack(h.Addr), Credentials: h.creds,
		GossipKeys: []cluster.Key{c.key}, Raft: election.DirStorage(filepath.Join(dir, "raft")),
		Journal: orders, Room: orders.Room, Space: fakehost.Space, Departures: departures.In(dir),
		LastAlive: poweredStamps{lastalive.In(dir), h, boot},
		Helper:    h.askHelper, Boottime: bootClock(), Metrics: prom.NewMetrics(), Log: log,
		Taken:      vms.AutostartFile(filepath.Join(dir, "taken-over.json")),
		Recordings: flight.Dir(filepath.Join(dir, "flight")),
	}
	d.SessionsFile = filepath.Join(dir, "sessions.json")
	if c.opts.Files {
		if err := h.readFiles(&d); err != nil {
			return d, nil, err
		}
	}
	if c.opts.NFS != nil {
		d.NFSSetup = c.opts.NFS(h)
	}
	if c.opts.UUID != nil {
		d.UUID = c.opts.UUID(h.ID)
	}
	h.attachNFS(&d)
	share := fakehost.Share{Machine: h.Machine, Gate: (&gatedDevice{h: h}).gate}
	d.Hypervisor = fakehost.Host{Machine: h.Machine, Storage: share, DiskErrors: diskhealth.In(dir)}.Hypervisor(&d)
	d.Hypervisor.Reset = h.reset
	if !c.opts.NoServices {
		d.Services = &services{h: h}
	}
	d.Secrets = config.NewSecrets(log)
	if err := system.OpenSettings(&d, dir); err != nil {
		return d, nil, err
	}
	d.ReadFile, d.ReadLocal = nil, nil // The configuration was never a file.
	if d.State, d.Incarnation, err = system.OpenIdentity(dir, h.ID); err != nil {
		return d, nil, err
	}
	if d.Notifier, err = system.NewNotifier(c.config, h.ID, d.Incarnation, d.Net, d.Secrets, d.Metrics, log); err != nil {
		return d, nil, err
	}
	d.Fences = c.fences
	child, err := c.openStore()
	if err != nil {
		return d, nil, err
	}
	d.Stores = []heartbeat.Store{{Name: "nfs1", Device: &gatedDevice{h, child}}}
	d.OpenStore = func(s config.Store) (storagebeat.Device, error) {
		added, err := c.storeAt(s.Path)
		return &gatedDevice{h, added}, err
	}
	reader, err := diskwatch.NewReader(c.opts.StoreChild, config.NewLive(c.config).IOTimeout)
	if err != nil {
		return d, nil, errors.Join(err, child.Close())
	}
	d.Disks = vmDisks{share, h, reader}
	if h.isWitness() {
		d.Hypervisor, d.Stores = nil, nil
	}
	return d, func() {
		if err := errors.Join(child.Close(), reader.Close()); err != nil {
			log.Warn("store child did not close", "error", err)
		}
	}, nil
}

func (h *Host) config() *config.Config { return cmp.Or(h.ownConfig.Load(), h.c.config) }

func (h *Host) isWitness() bool { return h.config().Hosts[h.ID].Role == haven.RoleWitness }

// startHelper starts the stand-in for the host helper, which runs alongside the agent
// and writes its own heartbeat.
func (h *Host) startHelper() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	on, boot := h.Machine.On()
	if !on || h.helper != nil || h.isWitness() {
		return nil
	}
	h.lives++
	child, err := h.c.openStore()
	if err != nil {
		return err
	}
	hb, uuid := h.c.config.Heartbeat, ""
	if h.c.opts.UUID != nil {
		uuid = h.c.opts.UUID(h.ID)
	}
	heartbeat := storagebeat.Heartbeat{Machine: storagebeat.MachineOf(uuid, service.StateID(h.c.DataDir(h.ID)))}
	monitor := storagebeat.MonitorConfig{
		Store: "nfs1", Cluster: "demo", Self: h.ID, Writer: storagebeat.WriterHelper, Boot: boot, State: "helper",
		Incarnation: haven.Incarnation(h.lives), Hosts: h.config().Hypervisors(), Interval: hb.Interval,
		StaleAfter: hb.StaleAfter, Timeout: hb.IOTimeout, WriteOnly: true,
	}
	content := func() storagebeat.Heartbeat { return heartbeat }
	nfs := h.nfs.Load()
	if nfs != nil {
		content = nfs.extendLease(&monitor, heartbeat)
	}
	m, err := storagebeat.NewMonitor(monitor, &gatedDevice{h, child}, content, h.c.opts.Log(h.ID))
	if err != nil {
		return errors.Join(err, child.Close())
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &life{stop: stop, ended: make(chan struct{})}
	h.helper = l
	if nfs != nil {
		h.c.wg.Go(func() { nfs.helper.Run(ctx) })
	}
	h.c.wg.Go(func() {
		defer close(l.ended)
		err := errors.Join(m.Run(ctx), child.Close())
		h.c.opts.Log(h.ID).Debug("helper ended", "error", err)
	})
	return nil
}

// askHelper asks another machine's helper, over the network that this one has.
func (h *Host) askHelper(ctx context.Context, id haven.HostID) (haven.Tri, string) {
	other := h.c.Host(id)
	if other == nil {
		return haven.Unknown, "no such host"
	}
	conn, err := h.c.Net.Stack(h.Addr).DialContext(ctx, "tcp", netip.AddrPortFrom(other.Addr, APIPort).String())
	if err == nil {
		err = conn.Close()
	}
	if on, _ := other.Machine.On(); !on || !other.helperRuns() || errors.Is(err, os.ErrDeadlineExceeded) {
		return haven.No, "no answer"
	}
	return haven.Yes, "it answers"
}

func bootClock() func() time.Duration {
	origin := time.Now()
	return func() time.Duration { return time.Since(origin) }
}
