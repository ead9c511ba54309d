package diskwatch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// referenceTracker is the reference model of Tracker. It keeps every reading, and searches all of them each time.
type referenceTracker struct {
	cfg     Config
	all     map[string][]Reading
	want    []Disk
	partial bool
}

func (d *referenceTracker) read(r Reading) {
	old := d.all[r.Path]
	if r.Started > r.Ended || len(old) > 0 && old[len(old)-1].Ended > r.Started {
		return
	}
	d.all[r.Path] = append(old, r)
}

func isUsable(r Reading) bool { return r.Err == "" && r.Attr.Regular && r.Attr.Shared }

// evaluate returns yes, no or unknown by the definition in Observation.
func (d *referenceTracker) evaluate(now time.Duration) haven.Tri {
	needed, idle := 0, 0
	for _, disk := range d.want {
		if d.changedLately(d.all[disk.Path], now) {
			return haven.Yes
		}
		if disk.Layer {
			continue
		}
		needed++
		if disk.Blind == "" && d.idle(d.all[disk.Path], now) {
			idle++
		}
	}
	if needed > 0 && idle == needed && !d.partial {
		return haven.No
	}
	return haven.Unknown
}

func (d *referenceTracker) changedLately(all []Reading, now time.Duration) bool {
	if len(all) == 0 || all[len(all)-1].Ended > now {
		return false
	}
	good := slices.DeleteFunc(slices.Clone(all), func(r Reading) bool { return !isUsable(r) })
	for i := 1; i < len(good); i++ {
		p, r := good[i-1], good[i]
		if p.Attr.Dev == r.Attr.Dev && p.Attr.Ino == r.Attr.Ino && p.Attr != r.Attr && r.Started-p.Ended <= d.cfg.Gap && r.Ended <= now && r.Ended > now-d.cfg.Idle {
			return true
		}
	}
	return false
}

func (d *referenceTracker) idle(all []Reading, now time.Duration) bool {
	if len(all) == 0 {
		return false
	}
	last := all[len(all)-1]
	if last.Ended > now || last.Ended < now-d.cfg.Gap {
		return false
	}
	streak := 0
	for streak < len(all) {
		r := all[len(all)-1-streak]
		if !isUsable(r) || r.Attr != last.Attr || streak > 0 && all[len(all)-streak].Started-r.Ended > d.cfg.Gap {
			break
		}
		streak++
	}
	return streak > d.cfg.Repeats && last.Started-all[len(all)-streak].Ended >= d.cfg.Idle
}

// fakeStorage is storage with files that really change at known instants.
type fakeStorage struct {
	writes map[string][]time.Duration
	inode  map[string]uint64 // incremented when a file is replaced
}

func (s *fakeStorage) attr(path string, at time.Duration) blockio.Attr {
	n := 0
	for _, w := range s.writes[path] {
		if w <= at {
			n++
		}
	}
	return blockio.Attr{Dev: 1, Ino: s.inode[path], Size: 4096, MTime: int64(n), CTime: int64(n), Regular: true, FileSystem: "nfs", Shared: true}
}

// P5: files are written at random, and readings fail, are late, overlap or are missing. The Tracker agrees with
// the model. A host is never idle if one of its disks was written during the idle span, or was not readable at its
// end.
func TestTrackerMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config{
			Idle:    time.Duration(rapid.IntRange(3, 12).Draw(t, "idle")) * time.Second,
			Repeats: rapid.IntRange(1, 5).Draw(t, "repeats"),
			Gap:     time.Duration(rapid.IntRange(1, 6).Draw(t, "gap")) * time.Second,
		}
		var disks []Disk
		s := &fakeStorage{writes: map[string][]time.Duration{}, inode: map[string]uint64{}}
		for i := range rapid.IntRange(0, 3).Draw(t, "disks") {
			d := Disk{VM: vmA, Path: fmt.Sprintf("/pool%d/disk", rapid.IntRange(0, 2).Draw(t, "pool"))}
			switch rapid.IntRange(0, 11).Draw(t, fmt.Sprint("kind ", i)) {
			case 0:
				d.Layer = true
			case 1:
				d.Blind, d.Path = "no file", ""
			}
			disks = append(disks, d)
		}
		partial := rapid.IntRange(0, 9).Draw(t, "partial") == 0
		tr := NewTracker(cfg)
		tr.Watch(disks, partial)
		model := &referenceTracker{cfg: cfg, all: map[string][]Reading{}, want: disks, partial: partial}
		quiet := rapid.IntRange(0, 60).Draw(t, "quiet from") // Most runs end without writes.
		faulty := rapid.IntRange(0, 2).Draw(t, "faulty") > 0
		now := time.Duration(0)
		seen := map[haven.Tri]int{}
		for step := range 80 {
			now += time.Duration(rapid.IntRange(200, 1500).Draw(t, "pass")) * time.Millisecond
			for _, p := range tr.Paths() {
				if step < quiet && rapid.IntRange(0, 12).Draw(t, "write") == 0 {
					s.writes[p] = append(s.writes[p], now-time.Duration(rapid.IntRange(0, 150).Draw(t, "before"))*time.Millisecond)
				}
				r := Reading{Path: p, Started: now - 100*time.Millisecond, Ended: now, Attr: s.attr(p, now-50*time.Millisecond)}
				if faulty {
					switch rapid.IntRange(0, 40).Draw(t, "fault") {
					case 0:
						r.Err, r.Attr = "hangs", blockio.Attr{}
					case 1:
						continue
					case 2:
						r.Started -= 700 * time.Millisecond // it may have begun before the last one ended
					case 3:
						r.Attr.Shared = false
					case 4:
						r.Attr.Regular = false
					case 5:
						now += 3 * time.Second
						r.Started, r.Ended, r.Attr = now, now, s.attr(p, now)
					case 6:
						s.inode[p]++
					case 7:
						r.Started, r.Ended = r.Ended, r.Started
					}
				}
				tr.Record(r)
				model.read(r)
			}
			at := now + time.Duration(rapid.IntRange(-1000, 4000).Draw(t, "evaluation time"))*time.Millisecond
			obs, want := tr.Evaluate(at), model.evaluate(at)
			if obs.Active != want {
				t.Fatalf("at %s: the Tracker says %+v, the model %s", at, obs, want)
			}
			seen[want]++
			if obs.Active == haven.No {
				checkReallyIdle(t, s, model, obs, cfg)
			}
			if obs.Active == haven.Yes && (obs.SinceLastChange < 0 || obs.At > at) {
				t.Fatalf("invalid times in %+v", obs)
			}
		}
	})
}

// checkReallyIdle compares an idle result with the writes that really happened.
func checkReallyIdle(t *rapid.T, s *fakeStorage, model *referenceTracker, obs Observation, cfg Config) {
	needed := 0
	if obs.UnchangedFor < cfg.Idle {
		t.Fatalf("idle for %s only", obs.UnchangedFor)
	}
	for _, d := range model.want {
		if d.Layer {
			continue
		}
		needed++
		if d.Blind != "" {
			t.Fatalf("idle with a disk that cannot be observed")
		}
		all := model.all[d.Path]
		last := all[len(all)-1]
		if !isUsable(last) || last.Ended < obs.At {
			t.Fatalf("idle by %+v, and the last reading of %s is %+v", obs, d.Path, last)
		}
		for _, w := range s.writes[d.Path] {
			if w > last.Ended-obs.UnchangedFor && w <= last.Started {
				t.Fatalf("idle by %+v, and %s was written at %s; last reading %+v", obs, d.Path, w, last)
			}
		}
	}
	if needed == 0 || model.partial {
		t.Fatalf("idle without all disks: %+v", obs)
	}
}
