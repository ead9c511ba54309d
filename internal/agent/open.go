package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// New opens the agent's ports, stores and Raft log. If it fails, it closes what it opened. After
// it succeeds, Run must be called once.
func New(d Deps) (_ *Agent, err error) {
	if err := d.check(); err != nil {
		return nil, err
	}
	d.Version = report.CleanVersion(d.Version)
	self, ok := d.Config.Host(d.Host)
	if !ok {
		return nil, fmt.Errorf("host %q is not in the hosts section of the configuration", d.Host)
	}
	a := newAgent(d)
	if a.fences, a.storageFences, err = d.Fences.All(d.Config, d.Secrets); err != nil {
		return nil, err
	}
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
	a.vms.Definitions.Load()
	a.revoked.Load()
	a.operator.Audit.OpenPendingActs()
	if err := a.operator.API.Sessions.Load(d.SessionsFile); err != nil {
		a.log.Warn("cannot read the dashboard's logins; everybody must log in again", "error", err)
	}
	a.telemetry.Register(d.Metrics)
	if err = a.detect.Loop.Open(); err != nil {
		return nil, err
	}
	if err = a.selffence.Open(); err != nil {
		return nil, err
	}
	if err = a.consensus.OpenGossip(self); err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	opened = append(opened, a.consensus.Gossip.Close)
	a.settings.Open()
	if err = a.heartbeat.Open(); err != nil {
		return nil, fmt.Errorf("open stores: %w", err)
	}
	if err = a.consensus.OpenElection(self); err != nil {
		return nil, fmt.Errorf("open election: %w", errors.Join(a.ledger.Broken(), err))
	}
	return a, nil
}

// newAgent makes the shared objects that need no I/O.
func newAgent(d Deps) *Agent {
	a := &Agent{d: d, hyp: cmp.Or(d.Hypervisor, &Hypervisor{}), fatal: make(chan error, 1)}
	a.cfg, a.log, a.logThrottle, a.clock = cmp.Or(d.Live, config.NewLive(d.Config)), d.Log, obs.NewThrottle(), evidence.NewClock()
	a.ledger, a.ev, a.vmWatcher = ledger.NewStore(), evidence.NewStore(), inventory.NewWatcher(a.hyp.Libvirt, d.Host, d.Boot)
	a.members, a.net = a.newMembers(), paths.NewStack(d.Net, d.Config, d.Host)
	refused := d.Metrics.Counter("refused_total", "Connections and requests that were refused, by kind.", "kind")
	a.requests, a.refusals = newRequestCounter(d.Metrics), obs.NewRefusals(d.Log, func(kind string) { refused.Inc(kind) })
	return a
}

// assemble builds the parts, each after those that it uses. It does no I/O.
func (a *Agent) assemble() {
	a.inventory = a.newInventory()
	a.consensus = a.newConsensus()
	a.settings = a.newSettings()
	a.revoked = a.newRevoked()
	a.notices = a.newNotices()
	a.datadisk = a.newDataDisk()
	a.paths = a.newPaths()
	a.heartbeat = a.newHeartbeat()
	a.power = a.newPower()
	a.detect = a.newDetect()
	a.selffence = a.newSelfFence()
	a.kdump = a.newKdump()
	a.netwatch = a.newNetWatch()
	a.transition = a.newTransition()
	a.vms = a.newVMs()
	if a.d.Hypervisor != nil {
		a.writableDisks = a.vmWatcher.TrackWriters(a.vms.Orders.WritableDisks)
		a.backingFiles = a.vmWatcher.TrackBackingFiles(a.vms.Orders.BackingFiles)
	}
	a.imageOwners = a.newImageOwners()
	a.guard = a.newStartGuard()
	a.guestwatch = a.newGuestWatch()
	a.readmit = a.newReadmit()
	a.keyring = a.newKeyring()
	a.report = a.newReport()
	a.lockcheck = a.newLockCheck()
	a.fence = a.newFence()
	a.platform = a.newPlatform()
	a.master = a.newMaster()
	a.planner = a.newPlanner()
	a.diagnose = a.newDiagnose()
	a.views = a.newViews()
	a.operator = a.newOperator()
	a.membership = a.newMembership()
	a.rolling = a.newRolling()
	a.messenger = a.newMessenger()
	a.operator.API.Add(a.settings.Routes()...)
	a.operator.API.Add(a.newOverview().Routes()...)
	a.bugreport = a.newBugReport()
	a.rebalance = a.newRebalance()
	a.nfssetup = a.newNFSSetup()
	a.join = a.newJoin()
	a.telemetry = a.newTelemetry()
}

// openPort listens on the API port, which also carries Raft, reports and migrations, and sets up
// the calls to other agents.
func (a *Agent) openPort(self config.Host) (err error) {
	d := &a.d
	a.mux, err = tlsmux.Listen(tlsmux.Config{
		Stack: a.net, Addr: netip.AddrPortFrom(self.Address, uint16(d.Config.API.Port)).String(),
		Credentials: d.Credentials, Log: d.Log, Refusals: a.refusals,
		IsMember: a.members.Has, Hosts: len(d.Config.Hosts),
	})
	if err != nil {
		return err
	}
	a.transport = tlsmux.NewTransport(a.net, d.Credentials, a.members.APIAddress)
	a.client = client.New(a.transport)
	a.peers = peer.New(d.Host, a.client)
	return nil
}

// closePort closes the API port of an agent that is never run.
func (a *Agent) closePort() error {
	ended, end := context.WithCancel(context.Background())
	end()
	return errors.Join(a.mux.Run(ended), a.net.Close())
}

// openExecutor opens the journal of start orders.
func (a *Agent) openExecutor() (err error) {
	a.executor, err = vmrestart.NewExecutor(vmrestart.ExecutorConfig{
		Host: a.d.Host, Boot: a.d.Boot, State: a.d.State, Lease: a.cfg.Current().Raft.Lease, Boottime: a.d.Boottime,
		ProbeTimeout: 5 * time.Second, ConfirmTimeout: 15 * time.Second, StartTimeout: vms.StartTimeout,
		Parallel:   libvirt.MostStarts, // Further starts queue in the executor, before the master confirms them.
		Limits:     func() (time.Duration, int) { c := a.cfg.Current(); return c.Raft.Lease, c.Restart.MaxStartsInFlight },
		Hypervisor: a.hyp.Libvirt, Prober: a.hyp.Probe, Master: confirmer{a}, Journal: a.d.Journal, Log: a.d.Log,
	})
	return err
}

// confirmer lets the executor have start orders confirmed through a.vms. The indirection is needed because
// the executor is created before a.vms.
type confirmer struct{ a *Agent }

func (c confirmer) Confirm(ctx context.Context, o haven.Order, boot haven.BootID, state haven.StateID) error {
	return c.a.vms.Orders.ConfirmOrder(ctx, o, boot, state)
}

// Close releases what New opened. It is for an agent that is never run.
func (a *Agent) Close() error {
	return errors.Join(a.consensus.Election.Close(), a.consensus.Gossip.Close(), a.closePort())
}
