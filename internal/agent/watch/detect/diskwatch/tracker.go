package diskwatch

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// Config holds the settings of a Tracker.
type Config struct {
	// Idle is how long a disk must be unchanged to count as idle. By default a guest's kernel delays writes for up to
	// 35 s (30 s of age, plus 5 s between write-back rounds), regardless of the host's cache mode. The same time
	// therefore applies to all disks.
	Idle time.Duration
	// Repeats is how many further readings must equal the first one.
	Repeats int
	// Gap is the longest time between two readings that can be compared, and the
	// greatest age of the last one.
	Gap time.Duration
}

// Tracker compares one observer's readings of the disks of one host. It is pure
// and not safe for concurrent use.
type Tracker struct {
	cfg     Config
	disks   []Disk
	partial bool
	files   map[string]*fileHistory
}

// fileHistory is the reading history of one path.
type fileHistory struct {
	lastAttemptAt time.Duration // end of the last reading, usable or not; valid if attempted is set
	attempted     bool
	err           string // why the last reading was unusable

	seen           bool // there was a usable reading; the next three fields describe the latest
	attr           blockio.Attr
	started, ended time.Duration
	// unchangedReadings counts the consecutive readings that found the file unchanged since a baseline reading. unchangedSince is when
	// that baseline reading ended.
	unchangedReadings int
	unchangedSince    time.Duration

	changed     bool
	changedAt   time.Duration // end of the reading that last found a change
	changedFrom time.Duration // end of the reading before that one
}

// NewTracker makes a Tracker without disks.
func NewTracker(cfg Config) *Tracker { return &Tracker{cfg: cfg, files: map[string]*fileHistory{}} }

// Watch sets the disks to track, keeping the history of those already tracked. partial means that the host has
// more disks than are listed.
func (t *Tracker) Watch(disks []Disk, partial bool) {
	t.disks, t.partial = disks, partial
	files := make(map[string]*fileHistory, len(disks))
	for _, d := range disks {
		if d.Path == "" || files[d.Path] != nil {
			continue
		}
		if files[d.Path] = t.files[d.Path]; files[d.Path] == nil {
			files[d.Path] = &fileHistory{}
		}
	}
	t.files = files
}

// Paths lists the files to read, each once.
func (t *Tracker) Paths() []string {
	paths := make([]string, 0, len(t.files))
	listed := make(map[string]bool, len(t.files))
	for _, d := range t.disks {
		if d.Path != "" && !listed[d.Path] {
			listed[d.Path] = true
			paths = append(paths, d.Path)
		}
	}
	return paths
}

// Record records a reading. It drops a reading that began before the previous one ended.
func (t *Tracker) Record(r Reading) {
	f := t.files[r.Path]
	if f == nil || r.Ended < r.Started || (f.attempted && r.Started < f.lastAttemptAt) {
		return
	}
	f.lastAttemptAt, f.attempted = r.Ended, true
	whole := f.err == ""
	if f.err = r.whyUnusable(); f.err != "" {
		return
	}
	related := f.seen && f.attr.SameFile(r.Attr) && r.Started-f.ended <= t.cfg.Gap
	switch {
	case related && f.attr == r.Attr && whole:
		f.unchangedReadings++
	case related && f.attr != r.Attr:
		f.changed, f.changedAt, f.changedFrom = true, r.Ended, f.ended
		fallthrough
	default:
		f.unchangedReadings, f.unchangedSince = 0, r.Ended
	}
	f.seen, f.attr, f.started, f.ended = true, r.Attr, r.Started, r.Ended
}

// Forget drops the changes that a Tracker started at the given time would not have seen.
func (t *Tracker) Forget(before time.Duration) {
	for _, f := range t.files {
		f.changed = f.changed && f.changedFrom >= before
	}
}

// Observation is one observer's conclusion about whether a host's disks are being written to.
type Observation struct {
	// Active is Yes if a disk changed within Config.Idle. It is No only if there is at least one disk, and all have
	// been unchanged for that long and for Config.Repeats readings. Otherwise it is Unknown.
	Active haven.Tri
	// At is when the latest reading ended. If Active is No, it is the oldest of the disks' latest readings.
	At time.Duration
	// SinceLastChange is the time from the last change to At, if Active is Yes.
	SinceLastChange time.Duration
	// UnchangedFor is how long all disks have been unchanged, if Active is No.
	UnchangedFor time.Duration
	// UsableFiles is the number of files whose last reading was usable.
	UsableFiles int
	// Why explains the result in one line.
	Why string
}

// Evaluate evaluates the readings at an instant.
func (t *Tracker) Evaluate(now time.Duration) Observation {
	var last, changed *fileHistory
	seen := 0
	for _, f := range t.files {
		if !f.attempted || f.lastAttemptAt > now {
			continue
		}
		if f.err == "" {
			seen++
		}
		if last == nil || f.lastAttemptAt > last.lastAttemptAt {
			last = f
		}
		if t.active(f, now) && (changed == nil || f.changedAt > changed.changedAt) {
			changed = f
		}
	}
	if changed != nil {
		return t.sawChange(last.lastAttemptAt, seen, changed)
	}
	s := Observation{At: now, UsableFiles: seen}
	if last != nil {
		s.At = last.lastAttemptAt
	}
	if s.Why = t.whyNotIdle(now); s.Why != "" {
		return s
	}
	// There is at least one disk besides backing files, and all of those are idle.
	s.Active, s.At, s.UnchangedFor = haven.No, now, now
	files := 0
	for _, d := range t.disks {
		if d.Layer {
			continue
		}
		f := t.files[d.Path]
		s.At, s.UnchangedFor = min(s.At, f.lastAttemptAt), min(s.UnchangedFor, f.started-f.unchangedSince)
		files++
	}
	s.Why = plain.Count(files, "disk") + " unchanged for " + plain.Duration(s.UnchangedFor)
	return s
}

// active reports whether a change was found recently.
func (t *Tracker) active(f *fileHistory, now time.Duration) bool {
	return f.changed && now-f.changedAt < t.cfg.Idle
}

func (t *Tracker) sawChange(at time.Duration, seen int, f *fileHistory) Observation {
	s := Observation{Active: haven.Yes, At: at, SinceLastChange: at - f.changedAt, UsableFiles: seen}
	for _, d := range t.disks {
		if t.files[d.Path] == f {
			s.Why = fmt.Sprintf("%s wrote to %s", d.VM, d.Path)
			break
		}
	}
	return s
}

// whyNotIdle returns the first reason why the disks do not count as idle, or "".
func (t *Tracker) whyNotIdle(now time.Duration) string {
	counted := 0
	for _, d := range t.disks {
		if d.Layer {
			continue
		}
		counted++
		if why := t.diskProblem(d, now); why != "" {
			name := d.Path
			if name == "" {
				name = "a disk"
			}
			return fmt.Sprintf("%s of VM %s: %s", name, d.VM, why)
		}
		switch f := t.files[d.Path]; {
		case f.started-f.unchangedSince < t.cfg.Idle:
			return fmt.Sprintf("too early to tell (unchanged for %s of %s)", plain.Duration(f.started-f.unchangedSince), plain.Duration(t.cfg.Idle))
		case f.unchangedReadings < t.cfg.Repeats:
			return fmt.Sprintf("too early to tell (unchanged in %d of %d readings)", f.unchangedReadings, t.cfg.Repeats)
		}
	}
	switch {
	case counted == 0:
		return "it has no disks that other hosts can check"
	case t.partial:
		return "it has too many disks to check"
	}
	return ""
}

func (t *Tracker) diskProblem(d Disk, now time.Duration) string {
	f := t.files[d.Path]
	switch {
	case d.Blind != "":
		return d.Blind
	case f == nil || !f.attempted:
		return "not read yet"
	case f.err != "":
		return f.err
	case f.lastAttemptAt > now || now-f.ended > t.cfg.Gap:
		return "not read recently"
	}
	return ""
}
