package selffence

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/feeding"
	"github.com/haven-ha/haven/storagebeat"
)

// Watchdog gives access to this host's watchdog device and its settings.
type Watchdog struct {
	// Terms holds the device and its timeouts, and is nil if no watchdog is configured. In that case the device
	// is touched only to disarm it, if an earlier agent process of this boot left it armed.
	Terms *watchdog.Terms
	// TermsOf computes new Terms from changed settings and the watchdog's current record. It returns nil for no
	// watchdog. If TermsOf is nil, changes of the settings are ignored.
	TermsOf func(config.Watchdog, watchdog.Record) *watchdog.Terms
	// Open opens a device, which starts or pets it.
	Open func(device string, takeOver bool) (WatchdogDevice, error)
	// Holder keeps the device open while no agent runs. It is needed only with Terms.KeepOpen or Left.Held.
	Holder WatchdogHolder
	// Left is the record that an earlier process of this boot left. Save stores this process's record, and is
	// called from one goroutine.
	Left watchdog.Record
	Save func(watchdog.Record) error
	// Self identifies this process. Gone reports whether another process has exited.
	Self watchdog.Record
	Gone func(pid int, started uint64) bool
	// Share returns the state that this agent shares with the helper, or nil. Kill ends a helper that
	// hangs while it feeds the device. Both are optional.
	Share func() *feeding.State
	Kill  func(pid int)
	// Prepare sets the host up so that the master can rely on its watchdog, or returns why it cannot. It is
	// optional, and may be slow.
	Prepare func(context.Context) error
	// Reset resets the machine when the device is overdue.
	Reset func() error
}

// WatchdogDevice is an open device. It is used by one goroutine.
type WatchdogDevice interface {
	SetTimeout(t time.Duration) (time.Duration, error)
	Timeout() (time.Duration, error)
	Left() (time.Duration, error)
	CountsTwice() bool
	Pet() error
	// MagicClose disarms the device; Close leaves it armed.
	MagicClose() error
	Close() error
}

// WatchdogHolder keeps a device open beyond the agent's exit. None of its methods pets the device.
type WatchdogHolder interface {
	Hold(WatchdogDevice) error
	// Take returns the held device, which stays held, or [watchdog.ErrNotHeld].
	Take(device string) (WatchdogDevice, error)
	Release() error
}

// Keeper runs the watchdog. One goroutine pets the device and does nothing else that can block. Another
// saves the record and sends notifications. The exported methods other than RecordHeartbeat accept a nil
// Keeper, which means that the host has no watchdog.
type Keeper struct {
	d        Watchdog
	host     haven.HostID
	boottime func() time.Duration
	keeper   *watchdog.Keeper

	wake       chan struct{} // there is new input
	output     chan struct{} // there is a new output
	reportSoon func()        // called when the result of ReportDeclaration changes
	device     WatchdogDevice
	// feeder is nil while the Keeper is idle. shared is set if the helper can see its state.
	feeder atomic.Pointer[feeding.Feeder]
	shared bool

	Out atomic.Pointer[watchdog.Output]
	// stepped is when Out was last set, on the boot-time clock.
	stepped atomic.Int64
	// terms holds the currently configured Terms. idle is set until a watchdog is configured or found armed; the
	// petting goroutine does not run before that.
	terms atomic.Pointer[watchdog.Terms]
	idle  atomic.Bool
	// resetting is set while this host resets itself. Petting stops, so that the watchdog fires if the reset fails.
	resetting atomic.Bool

	mu      sync.Mutex
	in      watchdog.Input
	standby string // why the device is to be stopped for now, or empty; each answer of a master replaces it
	// mirror names what all stores lie on, if none of them can feed the watchdog.
	mirror  string
	ending  bool          // the agent is ending by itself
	changed chan struct{} // closed at each new output
}

// maxQueuedInput bounds the input queued for the petting goroutine. Dropped entries only mean fewer signs
// of life.
const maxQueuedInput = 256

func newWatchdog(d *Watchdog, host haven.HostID, boottime func() time.Duration, reportSoon func()) *Keeper {
	if d == nil {
		return nil
	}
	k := &Keeper{
		d: *d, host: host, boottime: boottime, reportSoon: reportSoon, keeper: watchdog.NewKeeper(boottime(), d.Terms, d.Self, d.Left),
		wake: make(chan struct{}, 1), output: make(chan struct{}, 1), changed: make(chan struct{}),
	}
	k.terms.Store(d.Terms)
	k.idle.Store(d.Terms == nil && !d.Left.Armed && d.TermsOf != nil)
	k.in.Host.Pending = d.Prepare != nil
	out := k.keeper.Step(boottime(), k.in)
	if !k.idle.Load() {
		k.attachSharedState(out)
	}
	k.publish(out)
	return k
}

// attachSharedState sets up the state through which this agent and the helper process take turns to pet the
// device. It must run before any heartbeat declares a watchdog deadline.
func (k *Keeper) attachSharedState(out watchdog.Output) {
	var state *feeding.State
	if k.d.Share != nil {
		state = k.d.Share()
	}
	if k.shared = state != nil; !k.shared {
		state = &feeding.State{}
	}
	if !k.d.Left.Shared || state.LastAlive() == 0 {
		state.Init(k.boottime(), out)
	}
	state.Suspend(false)
	state.Update(k.boottime(), out)
	k.feeder.Store(&feeding.Feeder{State: state, Now: k.boottime, PID: k.d.Self.PID, Started: k.d.Self.Started, HasExited: k.d.Gone, Kill: k.d.Kill})
}

// RunWatchdog runs the watchdog until end is called, which waits for it to stop. Petting continues during
// a slow shutdown while the last sign of life is recent enough: a slow shutdown must not reset the host
// (P4).
func (gd *Guard) RunWatchdog(ctx context.Context) (end func()) {
	if gd.Watchdog == nil {
		return func() {}
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	var tasks sync.WaitGroup
	start := sync.OnceFunc(func() {
		gd.Watchdog.stepped.Store(int64(gd.d.Boottime()))
		if gd.Watchdog.idle.Swap(false) {
			gd.Watchdog.attachSharedState(*gd.Watchdog.Out.Load())
		}
		state := gd.Watchdog.feeder.Load().State
		tasks.Go(func() {
			feeding.ResetWhenOverdue(ctx, func() *feeding.State { return state }, gd.d.Boottime, gd.Watchdog.d.Reset, gd.d.Log)
		})
		tasks.Go(func() { gd.Watchdog.prepare(ctx) })
		tasks.Go(func() { gd.Watchdog.runPetLoop(ctx) })
		tasks.Go(func() { gd.superviseWatchdog(ctx) })
	})
	if !gd.Watchdog.idle.Load() {
		start()
	}
	if gd.Watchdog.d.TermsOf != nil {
		tasks.Go(func() { gd.followWatchdog(ctx, start) })
	}
	return func() { stop(); tasks.Wait() }
}

// followWatchdog passes changed settings to the petting goroutine, and starts it if need be.
func (gd *Guard) followWatchdog(ctx context.Context, start func()) {
	k := gd.Watchdog
	own := config.Select(gd.d.Config, func(c *config.Config) config.Watchdog { return c.Hosts[gd.d.Host].Fencing.Watchdog })
	config.Follow(ctx, own, func(_ context.Context, w config.Watchdog) {
		if w == gd.watchdogConfig {
			return
		}
		gd.watchdogConfig = w
		terms := k.d.TermsOf(w, k.Out.Load().Record)
		k.update(func(*watchdog.Input) { k.terms.Store(terms) })
		if terms != nil {
			start()
		}
	})
}

// RetireStores removes stores from this host's watchdog declaration, which states how soon the watchdog resets the
// host once it can reach neither the master nor the listed stores. The master must read every listed store
// to prove such a reset, so a removed store must not stay listed. RetireStores reports whether the ledger can no
// longer hold a declaration that lists a retired store.
//
// removed and stay are store IDs. Stores in stay are never retired; "" stands for a store whose ID is not
// known yet. Once all IDs are known, any other declared store is retired too: it was removed before this
// agent started.
func (k *Keeper) RetireStores(removed, stay []string) bool {
	if k == nil {
		return true
	}
	var declared []string
	for _, w := range k.Out.Load().Record.Guarantees {
		declared = append(declared, w.Stores...)
	}
	k.mu.Lock()
	was := k.in.Retired
	k.mu.Unlock()
	retired := slices.Concat(was, removed)
	if !slices.Contains(stay, "") {
		retired = append(retired, declared...)
	}
	slices.Sort(retired)
	retired = slices.DeleteFunc(slices.Compact(retired), func(id string) bool { return slices.Contains(stay, id) })
	if !slices.Equal(retired, was) {
		k.update(func(in *watchdog.Input) { in.Retired = retired })
	}
	return !slices.ContainsFunc(declared, func(id string) bool { return slices.Contains(retired, id) })
}

// update updates the input of the petting goroutine and wakes it.
func (k *Keeper) update(put func(in *watchdog.Input)) {
	k.mu.Lock()
	put(&k.in)
	if n := len(k.in.Heard); n > maxQueuedInput {
		k.in.Heard = k.in.Heard[n-maxQueuedInput:]
	}
	if n := len(k.in.Wrote); n > maxQueuedInput {
		k.in.Wrote = k.in.Wrote[n-maxQueuedInput:]
	}
	k.mu.Unlock()
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

func (k *Keeper) takeInput() watchdog.Input {
	k.mu.Lock()
	defer k.mu.Unlock()
	in := k.in
	in.Disarm = in.Disarm || k.standby != "" || k.mirror != "" || k.ending
	k.in.Heard, k.in.Wrote = nil, nil
	return in
}

func (k *Keeper) publish(out watchdog.Output) {
	out.Record.Shared = k.shared
	was := k.Out.Swap(&out)
	k.stepped.Store(int64(k.boottime()))
	k.mu.Lock()
	close(k.changed)
	k.changed = make(chan struct{})
	k.mu.Unlock()
	select {
	case k.output <- struct{}{}:
	default:
	}
	if was != nil && !was.Declare.Equal(out.Declare) {
		k.reportSoon()
	}
}

// RecordHeartbeat records a completed heartbeat write.
func (k *Keeper) RecordHeartbeat(start time.Duration, b storagebeat.Heartbeat) {
	k.update(func(in *watchdog.Input) {
		in.Wrote = append(in.Wrote, watchdog.Wrote{Store: b.Store.String(), Start: start, Said: b.Watchdog})
	})
}

// RecordAck records a master's answer to a report, which also says whether the device is to run.
// Sent is a time before the report was built.
func (k *Keeper) RecordAck(sent time.Duration, asked haven.Watchdog, ack peer.Ack) {
	if k == nil {
		return
	}
	k.update(func(in *watchdog.Input) {
		k.standby = ack.WatchdogStandby
		in.Heard = append(in.Heard, watchdog.Heard{Sent: sent, Asked: asked, Verified: ack.LeadershipCheckAge.Duration(), Holds: ack.Watchdog, HelperCounts: ack.HelperMayFeed})
	})
}

// ReportDeclaration returns the watchdog deadline that reports declare.
func (k *Keeper) ReportDeclaration() haven.Watchdog {
	if k == nil {
		return haven.Watchdog{}
	}
	return k.Out.Load().Declare
}

// HeartbeatDeadline returns the watchdog deadline that heartbeats declare.
func (k *Keeper) HeartbeatDeadline() time.Duration {
	if k == nil {
		return 0
	}
	return k.Out.Load().Heartbeat
}
