package selffence

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// Watchdog is this host's watchdog device, and on which terms it is armed.
type Watchdog struct {
	// Terms are nil when none is configured. Then it is only disarmed, if an earlier
	// process of this boot left it armed.
	Terms *watchdog.Terms
	// Open opens a device, which starts or pets it.
	Open func(device string, takeOver bool) (WatchdogDevice, error)
	// Left is what an earlier process of this boot left, and Save keeps what this one
	// leaves; it is called by one goroutine.
	Left watchdog.Record
	Save func(watchdog.Record) error
	// Self names this process; Gone says whether another one has ended.
	Self watchdog.Record
	Gone func(pid int, started uint64) bool
}

// WatchdogDevice is an open device. It is used by one goroutine.
type WatchdogDevice interface {
	SetTimeout(t time.Duration) (time.Duration, error)
	Timeout() (time.Duration, error)
	Pet() error
	// MagicClose stops it, Close leaves it running.
	MagicClose() error
	Close() error
}

// Keeper keeps the watchdog. One goroutine, which waits for nothing but its turn,
// pets it; another one keeps the record and tells people. The methods of a nil dog
// are those of a host without one.
type Keeper struct {
	d        Watchdog
	host     haven.HostID
	boottime func() time.Duration
	keeper   *watchdog.Keeper

	wake   chan struct{} // something came in
	news   chan struct{} // there is a new output
	told   func()        // what reports say is new
	Device WatchdogDevice

	Out atomic.Pointer[watchdog.Output]
	// stepped is when that was, by the boot-time clock.
	stepped atomic.Int64
	// held is set while this host resets itself: then it is to end, be it by the dog.
	held atomic.Bool

	mu      sync.Mutex
	in      watchdog.Input
	changed chan struct{} // closed at each new output
}

// maxWatchdogNews bounds what may wait for the petting goroutine: what is left out
// is life that was not shown.
const maxWatchdogNews = 256

func newWatchdog(d *Watchdog, host haven.HostID, boottime func() time.Duration, told func()) *Keeper {
	if d == nil {
		return nil
	}
	k := &Keeper{
		d: *d, host: host, boottime: boottime, told: told, keeper: watchdog.NewKeeper(boottime(), d.Terms, d.Self, d.Left),
		wake: make(chan struct{}, 1), news: make(chan struct{}, 1), changed: make(chan struct{}),
	}
	k.publish(k.keeper.Step(boottime(), watchdog.Input{}))
	return k
}

// RunWatchdog keeps the watchdog until the returned function is called, which waits
// for the end. An agent that takes its time to end is still petted, while the last
// life is young enough: its host must not be reset for that (P4).
func (gd *Guard) RunWatchdog(ctx context.Context) (end func()) {
	if gd.Watchdog == nil {
		return func() {}
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	var both sync.WaitGroup
	both.Go(func() { gd.Watchdog.pet(ctx) })
	both.Go(func() { gd.attendWatchdog(ctx) })
	return func() { stop(); both.Wait() }
}

// give puts something in for the petting goroutine.
func (k *Keeper) give(put func(in *watchdog.Input)) {
	k.mu.Lock()
	put(&k.in)
	if n := len(k.in.Heard); n > maxWatchdogNews {
		k.in.Heard = k.in.Heard[n-maxWatchdogNews:]
	}
	if n := len(k.in.Wrote); n > maxWatchdogNews {
		k.in.Wrote = k.in.Wrote[n-maxWatchdogNews:]
	}
	k.mu.Unlock()
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

func (k *Keeper) take() watchdog.Input {
	k.mu.Lock()
	defer k.mu.Unlock()
	in := k.in
	k.in.Heard, k.in.Wrote = nil, nil
	return in
}

func (k *Keeper) publish(out watchdog.Output) {
	was := k.Out.Swap(&out)
	k.stepped.Store(int64(k.boottime()))
	k.mu.Lock()
	close(k.changed)
	k.changed = make(chan struct{})
	k.mu.Unlock()
	select {
	case k.news <- struct{}{}:
	default:
	}
	if was != nil && !was.Declare.Equal(out.Declare) {
		k.told()
	}
}

// dogStuckAfter is how long one action of the device may take before people are told:
// the petting goroutine steps every second. A driver may wait for a board.
const dogStuckAfter = 4 * time.Second

// stuck says for how long the device has not come back from what was asked of it; 0
// while it does.
func (k *Keeper) stuck() time.Duration {
	if since := k.boottime() - time.Duration(k.stepped.Load()); since > dogStuckAfter {
		return since
	}
	return 0
}

// pet is the goroutine that has the device.
func (k *Keeper) pet(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var done watchdog.Done
	alone := false
	for ctx.Err() == nil || done.Action != watchdog.Nothing {
		in := k.take()
		in.Done = done
		// Before the clock is read: what is gone by then pets no more.
		alone = alone || k.d.Left.PID == 0 || k.d.Gone(k.d.Left.PID, k.d.Left.Started)
		in.Alone = alone
		now := k.boottime()
		out := k.keeper.Step(now, in)
		k.publish(out)
		if done = (watchdog.Done{}); ctx.Err() == nil {
			done = k.Act(out)
		}
		if done.Action != watchdog.Nothing {
			continue
		}
		timer.Reset(max(out.Next-now, time.Millisecond))
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-k.wake:
		}
	}
	if k.Device != nil {
		_ = k.Device.Close() // it goes on, for the next process
	}
}

// Act does what a step asked for.
func (k *Keeper) Act(out watchdog.Output) (done watchdog.Done) {
	done.Action = out.Do
	switch out.Do {
	case watchdog.Nothing:
	case watchdog.Open:
		if k.Device, done.Err = k.d.Open(out.Device, out.TakeOver); done.Err == nil {
			done.Timeout, _ = k.Device.Timeout() // 0: what is known stays
		}
	case watchdog.SetTimeout:
		done.Timeout, done.Err = k.Device.SetTimeout(out.Timeout)
	case watchdog.Pet:
		if done.Err = ErrResetting; !k.held.Load() {
			done.Err = k.Device.Pet()
		}
	case watchdog.Stop:
		done.Err = k.Device.MagicClose()
		k.Device = nil
	}
	return done
}

// Wrote notes a completed beat.
func (k *Keeper) Wrote(start time.Duration, b storagebeat.Beat) {
	k.give(func(in *watchdog.Input) {
		in.Wrote = append(in.Wrote, watchdog.Wrote{Store: b.Store.String(), Start: start, Said: b.Watchdog})
	})
}

// Heard notes a master's answer to a report. Sent is a time before it was made.
func (k *Keeper) Heard(sent time.Duration, asked haven.Watchdog, ack peer.Ack) {
	if k == nil {
		return
	}
	k.give(func(in *watchdog.Input) {
		in.Heard = append(in.Heard, watchdog.Heard{Sent: sent, Asked: asked, Verified: ack.Verified.Duration(), Holds: ack.Watchdog})
	})
}

// Declared is what reports say.
func (k *Keeper) Declared() haven.Watchdog {
	if k == nil {
		return haven.Watchdog{}
	}
	return k.Out.Load().Declare
}

// InHeartbeat is what beats say.
func (k *Keeper) InHeartbeat() time.Duration {
	if k == nil {
		return 0
	}
	return k.Out.Load().Beat
}

// Disarm has the device stopped, or takes that back. It does not wait.
func (k *Keeper) Disarm(wanted bool) {
	if k != nil {
		k.give(func(in *watchdog.Input) { in.Disarm = wanted })
	}
}

// disarmLimit is how long a leave waits for the device to be stopped: for a report
// and its entry in the ledger, or for a beat.
const disarmLimit = 3 * time.Second

// Disarmed waits until the device is stopped. The error says when it fires.
func (k *Keeper) Disarmed(ctx context.Context) error {
	if k == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, disarmLimit)
	defer cancel()
	for {
		k.mu.Lock()
		changed := k.changed
		k.mu.Unlock()
		out := k.Out.Load()
		if out.State == watchdog.Off {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			left := out.Record.Timeout // the end of this process is its last pet
			if out.State == watchdog.Silent || out.State == watchdog.Orphan {
				left = max(0, out.Resets-k.boottime())
			}
			return fmt.Errorf("the watchdog is still armed, since neither the ledger nor a store has the word that it will not be: this host is RESET in %s unless an agent runs here by then: %w",
				left.Round(time.Second), ctx.Err())
		}
	}
}

// attendWatchdog keeps the record in its file, and tells what goes wrong.
func (gd *Guard) attendWatchdog(ctx context.Context) {
	k := gd.Watchdog
	var saved watchdog.Record
	var version uint64
	var last watchdog.Output
	var failing error
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	hangs := 0 // looks at a device that did not come back; after one, this process may have stood still
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			since := k.stuck()
			if hangs++; since == 0 {
				hangs = 0
			}
			if hangs == 2 {
				last.Trouble = stuckText(since) // The next output ends it.
				gd.watchdogTrouble(fmt.Sprintf("the watchdog of %s: %s; its host is RESET when that lasts", gd.d.Host, last.Trouble))
			}
			continue
		case <-k.news:
		}
		hangs = 0
		out := *k.Out.Load()
		if out.Version != version || out.Life-saved.Life >= time.Second/2 {
			err := k.d.Save(out.Record)
			if err == nil {
				saved, version = out.Record, out.Version
				k.give(func(in *watchdog.Input) { in.Saved = version })
			} else if failing == nil {
				gd.watchdogTrouble(fmt.Sprintf("the watchdog of %s is not armed, or not as it should be: %v", gd.d.Host, err))
			}
			failing = err
		}
		gd.tellWatchdog(&last, out)
	}
}

func stuckText(since time.Duration) string {
	return fmt.Sprintf("its device has not come back for %s, and is not petted", since.Round(time.Second))
}

// tellWatchdog tells what changed.
func (gd *Guard) tellWatchdog(last *watchdog.Output, out watchdog.Output) {
	if out.State != last.State {
		gd.d.Log.Info("watchdog", "state", out.State, "device", out.Record.Device, "timeout", out.Record.Timeout, "silence", out.Record.Silence)
	}
	silent := func(s watchdog.State) bool { return s == watchdog.Silent || s == watchdog.Orphan }
	left := max(0, out.Resets-gd.d.Boottime()).Round(time.Second)
	switch {
	case out.State == watchdog.Silent && last.State != watchdog.Silent:
		gd.watchdogTrouble(fmt.Sprintf("%s has shown no life to the cluster for %s: its watchdog is not petted and RESETS it in %s, unless a master answers or a beat is written",
			gd.d.Host, (gd.d.Boottime() - out.Life).Round(time.Second), left))
	case out.State == watchdog.Orphan && last.State != watchdog.Orphan:
		gd.d.Log.Warn("an earlier process left the watchdog armed; it is taken over when there is life", "resets_in", left)
	case out.Trouble != "" && out.Trouble != last.Trouble:
		gd.watchdogTrouble(fmt.Sprintf("the watchdog of %s: %s", gd.d.Host, out.Trouble))
	case out.Trouble == "" && !silent(out.State) && (last.Trouble != "" || last.State == watchdog.Silent):
		gd.d.Log.Info("the watchdog is in order", "state", out.State)
		gd.d.Notices.Notify(notify.Event{
			Kind: notify.KindWatchdogWorks, Host: gd.d.Host, Text: fmt.Sprintf("the watchdog of %s is in order (%s)", gd.d.Host, out.State),
			ID: notify.NewID(notify.KindWatchdogWorks, string(gd.d.Host), time.Now().UTC().Format(time.RFC3339)),
		})
	}
	*last = out
}

func (gd *Guard) watchdogTrouble(text string) {
	gd.d.Log.Error("watchdog trouble", "trouble", text)
	gd.d.Notices.Notify(notify.Event{
		Kind: notify.KindWatchdogTrouble, Host: gd.d.Host, Text: text,
		ID: notify.NewID(notify.KindWatchdogTrouble, string(gd.d.Host), time.Now().UTC().Format(time.RFC3339)),
	})
}

// ViewWatchdog is what people see of it; nil when none is configured or left.
func (gd *Guard) ViewWatchdog() *client.WatchdogView {
	if gd.Watchdog == nil {
		return nil
	}
	out := gd.Watchdog.Out.Load()
	now := gd.d.Boottime()
	v := &client.WatchdogView{State: string(out.State), Device: out.Record.Device, Declared: out.Record.Declared, Agreed: out.Agreed, Why: out.Trouble}
	if since := gd.Watchdog.stuck(); since > 0 {
		v.Why = stuckText(since)
	}
	if out.Life > 0 {
		v.LifeAge = client.MillisOf(now - out.Life)
	}
	if out.Resets > 0 {
		v.ResetsIn = client.MillisOf(max(0, out.Resets-now))
	}
	return v
}

// measureWatchdog puts it among the metrics.
func (gd *Guard) measureWatchdog(m *prom.Metrics) {
	if gd.Watchdog == nil {
		return
	}
	m.GaugesFunc("watchdog_armed", "1 while this host's watchdog is armed and fed, 0 while it is configured but not.", nil, func(emit func(float64, ...string)) {
		s := gd.Watchdog.Out.Load().State
		if armed := gd.Watchdog.stuck() == 0 && (s == watchdog.Armed || s == watchdog.Disarming); armed || gd.Watchdog.d.Terms != nil {
			emit(prom.Bool(armed))
		}
	})
	m.GaugesFunc("watchdog_life_age_seconds", "Time since this host's last acknowledged report or written heartbeat, as counted for its watchdog.", nil, func(emit func(float64, ...string)) {
		if out := gd.Watchdog.Out.Load(); out.Life != 0 {
			emit((gd.d.Boottime() - out.Life).Seconds())
		}
	})
}

// Open derives the keys of poison pills, and takes charge of the watchdog.
func (gd *Guard) Open() (err error) {
	if gd.Pills, err = NewPills(gd.d.Config.Cluster, gd.d.GossipKeys); err != nil {
		return err
	}
	gd.Watchdog = newWatchdog(gd.d.Watchdog, gd.d.Host, gd.d.Boottime, gd.d.ReportSoon)
	gd.measureWatchdog(gd.d.Metrics)
	return nil
}
