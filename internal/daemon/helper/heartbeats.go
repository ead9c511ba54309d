package helper

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	"github.com/haven-ha/haven/internal/hostinfo/firmwaresum"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/storagebeat"
)

// Inventories provides the host's VM inventory for the heartbeats.
type Inventories interface {
	Poll(ctx context.Context) (haven.Inventory, error)
}

// Heartbeats writes the helper's own heartbeats, with one writer for each store.
type Heartbeats struct {
	// Machine goes into each heartbeat. Set it before Run.
	Machine storagebeat.Machine
	// Departures, if set before Run, keeps outgoing migrations across a reboot.
	Departures DepartureStore
	// OnWrite, if set before Run, is called after each completed write, with an uptime from before it began.
	// It must not block.
	OnWrite func(store string, began time.Duration)
	// Lease, if set before Run, is the storage lease that the heartbeats extend.
	Lease *lease.Helper

	host   haven.HostID
	boot   haven.BootID
	open   storeset.Opener
	config *config.Live
	vms    Inventories
	uptime func() time.Duration
	stores *storeset.Set
	log    *slog.Logger
	// polled is signalled after each new inventory.
	polled chan struct{}
	// polling admits one poll at a time, so that an older inventory cannot replace a newer one.
	polling chan struct{}

	agentSettledMark atomic.Value // the string last passed to AgentSettled
	leaving          atomic.Bool
	last             atomic.Pointer[observation]
	firmware         firmwaresum.Tracker
}

// observation is the result of one inventory poll, with the time at which the poll began.
type observation struct {
	at       time.Time
	vms      []haven.VMID
	complete bool
	inv      haven.Inventory
	departed haven.Departures
	disks    haven.DiskSums // of the latest complete inventory
}

// NewHeartbeats prepares the heartbeat writers, which follow changes of the configuration. Each run of the
// helper uses a random state ID. It therefore needs no persistent counter, and its heartbeats cannot
// be confused with those of an earlier run.
func NewHeartbeats(live *config.Live, host haven.HostID, boot haven.BootID, vms Inventories, uptime func() time.Duration, open storeset.Opener, log *slog.Logger) (*Heartbeats, error) {
	b := &Heartbeats{host: host, boot: boot, open: open, config: live, vms: vms, uptime: uptime, log: log, polled: make(chan struct{}, 1)}
	b.polling = make(chan struct{}, 1)
	state := haven.StateID(rand.Text())
	stores, err := open.All(live.Current())
	if err != nil {
		return nil, err
	}
	b.stores, err = storeset.New(storeset.Options{
		Config: live, Stores: stores, Open: open, Log: log,
		NewMonitor: func(c storagebeat.MonitorConfig, dev storagebeat.Device) (*storagebeat.Monitor, error) {
			c.Self, c.Writer, c.Boot, c.State, c.Incarnation, c.WriteOnly = host, storagebeat.WriterHelper, boot, state, 1, true
			var began time.Duration // No lock is needed: one goroutine calls both content and OnWrite.
			var leased lease.Heartbeat
			content := func() storagebeat.Heartbeat {
				began = uptime()
				leased = b.Lease.State().NextHeartbeat(began)
				heartbeat := b.content()
				heartbeat.Lease = leased.Holds
				return heartbeat
			}
			c.Wrote = func(heartbeat storagebeat.Heartbeat) {
				leased.RecordWrite(uptime(), heartbeat.Store.String())
				if b.OnWrite != nil {
					b.OnWrite(heartbeat.Store.String(), began)
				}
			}
			return storagebeat.NewMonitor(c, dev, content, log)
		},
	})
	return b, err
}

// Run writes heartbeats until ctx ends, and returns when all writers have stopped.
func (b *Heartbeats) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { b.stores.Run(ctx) })
	running.Go(func() { b.saveDepartures(ctx) })
	if b.Lease != nil {
		running.Go(func() { b.Lease.Run(ctx) })
	}
	config.Follow(ctx, config.Select(b.config, func(c *config.Config) time.Duration { return c.Timing().WriteInterval }), b.watch)
}

func (b *Heartbeats) interval() time.Duration { return b.config.Current().Timing().WriteInterval }

// AgentSettled passes on the [config.Config.SettledMark] that the agent has saved.
func (b *Heartbeats) AgentSettled(mark string) { b.agentSettledMark.Store(mark) }

// endTransitionIfSafe ends the helper's [config.Transition] once the agent's has ended and a heartbeat was written
// to every new store. Until then a removed store may be the only one on which the master sees this
// host alive (P4).
func (b *Heartbeats) endTransitionIfSafe() {
	cfg := b.config.Current()
	t := cfg.Transition()
	if t == nil || b.agentSettledMark.Load() != cfg.SettledMark() {
		return
	}
	var written []string
	for _, m := range b.stores.Monitors() {
		if s := m.Snapshot(); s.Health.WriteAge > 0 {
			written = append(written, s.Store)
		}
	}
	lacks := func(name string) bool { return !slices.Contains(written, name) && !slices.Contains(t.Removed, name) }
	if !slices.ContainsFunc(t.Added, lacks) {
		b.config.EndTransition(cfg.TimingID())
	}
}

// MarkStopping marks the remaining heartbeats as those of a helper that is stopping on purpose. It lists the VMs once
// more: in a shutdown, the last guest ends just before the helper, and a host that still lists it may be fenced.
func (b *Heartbeats) MarkStopping(ctx context.Context) {
	b.poll(ctx)
	b.leaving.Store(true)
}

// AwaitNoVMs waits until a complete inventory lists no VM, and reports whether that came before ctx ended.
func (b *Heartbeats) AwaitNoVMs(ctx context.Context) bool {
	for again := true; again; again = sleep.For(ctx, b.interval()) {
		b.poll(ctx)
		if last := b.last.Load(); last != nil && last.complete && len(last.vms) == 0 {
			return true
		}
	}
	return false
}

// watch polls the VM inventory at each interval. Heartbeat writers use the latest result, and never
// wait for a poll.
func (b *Heartbeats) watch(ctx context.Context, interval time.Duration) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if len(b.stores.Monitors()) > 0 {
			b.poll(ctx)
		}
		b.endTransitionIfSafe()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (b *Heartbeats) poll(ctx context.Context) {
	select {
	case b.polling <- struct{}{}:
		defer func() { <-b.polling }()
	case <-ctx.Done():
		return
	}
	ctx, cancel := context.WithTimeout(ctx, max(b.interval(), time.Second))
	defer cancel()
	last, uptime := cmp.Or(b.last.Load(), &observation{}), b.uptime()
	s := &observation{at: time.Now(), disks: last.disks}
	inv, err := b.vms.Poll(ctx)
	if last.complete && inv.Equal(last.inv) {
		s.vms, s.complete, s.departed = last.vms, true, last.departed
		s.disks.Uptime = uptime
	} else {
		s.vms, s.complete = presentVMs(inv)
		s.departed = last.departed.After(last.inv, inv)
		if inv.Complete {
			s.disks = haven.DiskSums{Uptime: uptime, VMs: inv.DiskSums(), Copying: inv.CopyingVMs()}
		}
	}
	s.inv, s.complete = inv, s.complete && err == nil
	b.last.Store(s)
	select {
	case b.polled <- struct{}{}:
	default:
	}
}

// presentVMs returns the VMs that are on the host, and whether the list is complete. A VM whose presence
// is unknown makes the list incomplete, and is listed if its state suggests that it is there.
func presentVMs(inv haven.Inventory) (ids []haven.VMID, complete bool) {
	complete = inv.Complete
	for _, vm := range inv.VMs {
		switch inv.Has(vm.ID) {
		case haven.Yes:
			ids = append(ids, vm.ID)
		case haven.Unknown:
			complete = false
			if vm.State.Present() {
				ids = append(ids, vm.ID)
			}
		case haven.No:
		}
	}
	ids = append(ids, inv.Processes...)
	slices.Sort(ids)
	return slices.Compact(ids), complete
}

// content returns the payload of the next heartbeat. It omits a VM list that is older than two intervals.
func (b *Heartbeats) content() storagebeat.Heartbeat {
	heartbeat := storagebeat.Heartbeat{Machine: b.Machine}
	if s := b.last.Load(); s != nil {
		heartbeat.Departed, heartbeat.MayDepart = s.departed, s.departed.Misses(s.inv)
		if time.Since(s.at) <= 2*b.interval() {
			heartbeat.VMs, heartbeat.Complete, heartbeat.Disks = s.vms, s.complete, s.disks
			heartbeat.Disks.Firmware = b.firmware.Sums()
		}
	}
	if b.leaving.Load() {
		heartbeat.Left = haven.LeaveStopped
	}
	return heartbeat
}
