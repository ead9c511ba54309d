package detect

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// Disks gives access to the disks of VMs, as this host sees them.
type Disks interface {
	// Written lists the places that a VM may write to, by its definition.
	Written(xml []byte) ([]diskwatch.Disk, error)
	// Stat returns the attributes of files without opening them, one result per path, in order. It
	// returns when ctx ends, even if the storage hangs.
	Stat(ctx context.Context, paths []string) []diskwatch.StatResult
	// Read reads the first block of each file, with one error for each path, in order.
	// Only fs.ErrNotExist and fs.ErrPermission say that it cannot be read from here.
	Read(ctx context.Context, paths []string) []error
	// Rest releases resources when no read is due for a while. It returns false if it should be called
	// again soon.
	Rest() bool
}

// Limits for watching the disks of suspects.
const (
	diskReadInterval = time.Second      // between two rounds of readings
	diskRoundTimeout = 8 * time.Second  // timeout of a round; what was not read by then is unknown
	diskGap          = 10 * time.Second // readings further apart are not compared
	diskWatchTTL     = time.Minute      // a watch that no master asks about ends after this
	maxWatched       = 8                // hosts at a time
)

// DiskReads holds the suspects whose disks this agent watches for a master. Readings are kept between
// requests and across a change of master.
type DiskReads struct {
	cfg  diskwatch.Config
	kick chan struct{}

	mu      sync.Mutex
	Watches map[haven.HostID]*diskWatch
	used    bool // something was read since the last call to Disks.Rest
}

type diskWatch struct {
	tracker *diskwatch.Tracker
	asked   time.Time
	begun   time.Time // when the last round of readings began
	busy    bool      // a round is in progress
}

// newDiskReads returns a DiskReads without watches. See diskwatch.Config for the parameters.
func newDiskReads(idle time.Duration, repeats int) *DiskReads {
	return &DiskReads{
		cfg: diskwatch.Config{Idle: idle, Repeats: repeats, Gap: diskGap}, kick: make(chan struct{}, 1), Watches: map[haven.HostID]*diskWatch{},
	}
}

// configure sets the parameters of later watches. A watch that is under way keeps its own.
func (w *DiskReads) configure(idle time.Duration, repeats int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cfg.Idle, w.cfg.Repeats = idle, repeats
}

// watchAndEvaluate starts or renews the watch on a suspect's disks, and returns what the readings so far show. at and now
// are both the current time: as a time.Time and on the agent's monotonic clock.
func (w *DiskReads) watchAndEvaluate(host haven.HostID, disks []diskwatch.Disk, partial bool, at time.Time, now time.Duration) (diskwatch.Observation, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	watch := w.Watches[host]
	if watch == nil {
		if len(w.Watches) >= maxWatched {
			return diskwatch.Observation{}, fmt.Errorf("watch disks of %s: %d hosts are watched already: %w", host, len(w.Watches), haven.ErrUnavailable)
		}
		watch = &diskWatch{tracker: diskwatch.NewTracker(w.cfg)}
		w.Watches[host] = watch
		select {
		case w.kick <- struct{}{}:
		default:
		}
	}
	watch.asked = at
	watch.tracker.Watch(disks, partial)
	return watch.tracker.Evaluate(now), nil
}

// forgetWritesBefore drops the writes to a host's disks that may predate its silence. A watch outlasts the
// suspicion that began it, and so sees the normal writes of a host that has recovered.
func (w *DiskReads) forgetWritesBefore(host haven.HostID, before time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if watch := w.Watches[host]; watch != nil {
		watch.tracker.Forget(before)
	}
}

// beginDueRounds drops expired watches and returns the paths of those whose next round is due. over is true if
// the last watch has just ended.
func (w *DiskReads) beginDueRounds(now time.Time) (turns map[haven.HostID][]string, over bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	turns = map[haven.HostID][]string{}
	for host, watch := range w.Watches {
		switch {
		case watch.busy:
		case now.Sub(watch.asked) > diskWatchTTL:
			delete(w.Watches, host)
		case watch.begun.IsZero() || now.Sub(watch.begun) >= diskReadInterval:
			watch.begun, watch.busy = now, true
			turns[host] = watch.tracker.Paths()
		}
	}
	over = w.used && len(w.Watches) == 0
	w.used = len(w.Watches) > 0
	return turns, over
}

// MarkUsed records that disks were read for another purpose, so that Disks.Rest is called afterwards.
func (w *DiskReads) MarkUsed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used = true
}

// recordRound records the readings of a round.
func (w *DiskReads) recordRound(host haven.HostID, readings []diskwatch.Reading) {
	w.mu.Lock()
	defer w.mu.Unlock()
	watch := w.Watches[host]
	watch.busy = false // due never deletes a busy entry.
	for _, r := range readings {
		watch.tracker.Record(r)
	}
}

// RunReads reads the disks of suspects until ctx ends, one round at a time for each. A hung round does
// not delay other suspects.
func (dp *DiskProbe) RunReads(ctx context.Context) {
	var turns sync.WaitGroup
	defer turns.Wait()
	tick := time.NewTimer(diskReadInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-dp.Reads.kick:
		case <-tick.C:
			tick.Reset(diskReadInterval)
		}
		due, over := dp.Reads.beginDueRounds(time.Now())
		if over && !dp.d.Disks.Rest() {
			dp.Reads.MarkUsed()
		}
		for host, paths := range due {
			turns.Go(func() { dp.Reads.recordRound(host, dp.readDisks(ctx, paths)) })
		}
	}
}

func (dp *DiskProbe) readDisks(ctx context.Context, paths []string) []diskwatch.Reading {
	ctx, cancel := context.WithTimeout(ctx, diskRoundTimeout)
	defer cancel()
	readings := make([]diskwatch.Reading, 0, len(paths))
	for _, f := range dp.d.Disks.Stat(ctx, paths) {
		r := diskwatch.Reading{Path: f.Path, Started: dp.d.Clock.At(f.Started), Ended: dp.d.Clock.At(f.Ended), Attr: f.Attr}
		if f.Err != nil {
			r.Err = f.Err.Error()
		}
		readings = append(readings, r)
	}
	return readings
}

// ServeDisks answers whether a suspect's VMs write to their disks, as seen from here. Only the master
// may ask: the caller chooses the paths, which must not let others explore this host.
func (dp *DiskProbe) ServeDisks(_ context.Context, from haven.HostID, q peer.DiskRequest) (peer.DiskAnswer, error) {
	if _, configured := dp.d.Config.Current().Host(q.Host); !configured || q.Host == dp.d.Host {
		return peer.DiskAnswer{}, fmt.Errorf("disks of %s: not another configured host: %w", q.Host, haven.ErrNotFound)
	}
	if !dp.d.Hypervisor {
		return peer.DiskAnswer{}, fmt.Errorf("disks of %s: this host sees none: %w", q.Host, haven.ErrNotFound)
	}
	master, _ := dp.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, dp.d.Executor.Highest()); err != nil {
		return peer.DiskAnswer{}, fmt.Errorf("disks of %s: %w", q.Host, err)
	}
	return dp.activity(q)
}

// activity is ServeDisks after the caller has been authorised.
func (dp *DiskProbe) activity(q peer.DiskRequest) (peer.DiskAnswer, error) {
	disks := make([]diskwatch.Disk, 0, len(q.Disks))
	for _, d := range q.Disks {
		disks = append(disks, diskwatch.Disk(d))
	}
	if err := diskwatch.CheckList(disks); err != nil {
		return peer.DiskAnswer{}, api.BadRequest(err)
	}
	at := time.Now()
	now := dp.d.Clock.At(at)
	if q.SilentFor > 0 {
		dp.Reads.forgetWritesBefore(q.Host, now-q.SilentFor.Duration())
	}
	s, err := dp.Reads.watchAndEvaluate(q.Host, disks, q.Partial, at, now)
	if err != nil {
		return peer.DiskAnswer{}, err
	}
	return peer.DiskAnswer{
		Active: s.Active, Age: client.MillisOf(now - s.At), SinceLastChange: client.Millis(s.SinceLastChange / time.Millisecond),
		UnchangedFor: client.Millis(s.UnchangedFor / time.Millisecond), UsableFiles: s.UsableFiles, Why: s.Why,
	}, nil
}
