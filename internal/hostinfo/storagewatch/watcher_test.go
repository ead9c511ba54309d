package storagewatch

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// probeFunc is a Host on which each directory is a mount.
type probeFunc func(context.Context, Disk) error

func (f probeFunc) Probe(ctx context.Context, d Disk) (Space, error) { return Space{}, f(ctx, d) }

func (probeFunc) Locate(_ context.Context, disks []Disk) (places []Location, _ error) {
	for _, d := range disks {
		places = append(places, Location{Storage{Name: path.Dir(d.Path), Mount: "1"}, d.Path})
	}
	return places, nil
}

func watch(t *testing.T, host Host) *Watcher {
	w := New(host, func() time.Duration { return 3 * time.Second })
	t.Cleanup(func() { w.Run(t.Context()) })
	return w
}

func expect(t *testing.T, w *Watcher, disks []Disk, want ...State) {
	t.Helper()
	results, err := w.Check(t.Context(), disks)
	if err != nil || !slices.EqualFunc(results, want, func(r Result, s State) bool { return r.State == s }) {
		t.Fatalf("got %+v, %v; want %v", results, err, want)
	}
}

func TestHungStorageHasOneProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var blocked atomic.Int32
		w := watch(t, probeFunc(func(ctx context.Context, d Disk) error {
			if d.Path != "/good/a" {
				blocked.Add(1)
				<-ctx.Done()
			}
			return nil
		}))
		disks := []Disk{{Path: "/hung/a"}, {Path: "/hung/b"}, {Path: "/good/a"}}
		expect(t, w, disks, Pending, OK)
		for range 100 {
			time.Sleep(hungAfter)
			expect(t, w, disks, Hung, OK)
		}
		if n := blocked.Load(); n != 1 {
			t.Errorf("%d probes of one hung mount", n)
		}
		for i := range 3 * maxProbes {
			expect(t, w, []Disk{{Path: fmt.Sprintf("/%d/a", i)}}, Pending)
		}
		if n := blocked.Load(); n != maxProbes {
			t.Errorf("%d probes of many hung mounts", n)
		}
	})
}

func TestSlowStorageHasASteadyState(t *testing.T) {
	for takes, want := range map[time.Duration]State{2 * time.Second: OK, 3500 * time.Millisecond: Slow, 6 * time.Second: Slow, 20 * time.Second: Hung} {
		synctest.Test(t, func(t *testing.T) {
			w := watch(t, probeFunc(func(context.Context, Disk) error { time.Sleep(takes); return nil }))
			disks := []Disk{{Path: "/slow/a"}}
			expect(t, w, disks, Pending)
			time.Sleep(takes)
			if want == Slow {
				expect(t, w, disks, OK) // One slow answer is no fault.
				time.Sleep(takes)
			}
			for range 30 {
				expect(t, w, disks, want)
				time.Sleep(1100 * time.Millisecond)
			}
		})
	}
}

func TestProbeUsesAWritableDiskThatExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watch(t, probeFunc(func(_ context.Context, d Disk) error {
			return map[string]error{"/a/gone": fs.ErrNotExist, "/a/top": syscall.EROFS}[d.Path]
		}))
		expect(t, w, []Disk{{"/a/base", false}, {"/a/gone", true}, {"/a/top", true}}, ReadOnly)
		expect(t, w, []Disk{{"/a/gone", true}}, Missing)
	})
}
