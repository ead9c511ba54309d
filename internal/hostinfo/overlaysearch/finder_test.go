package overlaysearch

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

const dir, crowd = "/vms", 3000

// server has one directory, and takes latency for each request. Its clock is years behind, and has whole seconds.
// Package revision tests the search with real images.
type server struct {
	t       *testing.T
	latency time.Duration

	mu    sync.Mutex
	files map[string]*stored
	work  work
}

type stored struct {
	attr          blockio.Attr
	backing       string
	hangs, denied bool
}

type work struct{ listings, stats, opens int }

// newServer has the disks of five VMs, and then a crowd of newer clones of a template.
func newServer(t *testing.T, latency time.Duration, clones int) (*server, *Finder) {
	s := &server{t: t, latency: latency, files: map[string]*stored{}}
	s.write("template", "")
	time.Sleep(time.Hour)
	for i := range 5 {
		s.write(fmt.Sprintf("vm%d.img", i), "")
	}
	s.writeClones(clones)
	return s, New(s)
}

func (s *server) writeClones(n int) {
	for i := range n {
		s.write(fmt.Sprintf("clone%04d", i), "template")
	}
}

// write creates a file, or overwrites it in place.
func (s *server) write(name, backing string) *stored {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files[name] == nil {
		s.files[name] = &stored{attr: blockio.Attr{Dev: 1, Ino: uint64(len(s.files) + 1), Size: 1 << 20, Regular: true}}
	}
	f, now := s.files[name], time.Now().AddDate(-9, 0, 0).Truncate(time.Second).UnixNano()
	f.attr.MTime, f.attr.CTime, f.backing = now, now, backing
	return f
}

func (s *server) request(file string, counter *int, requests time.Duration) stored {
	time.Sleep(requests * s.latency)
	s.mu.Lock()
	defer s.mu.Unlock()
	*counter++
	return *s.files[path.Base(file)]
}

func (s *server) Stat(file string) (blockio.Attr, error) {
	return s.request(file, &s.work.stats, 1).attr, nil
}

func (s *server) Header(file string) (imagechain.Header, error) {
	f := s.request(file, &s.work.opens, requestsPerOpen)
	if f.hangs {
		<-s.t.Context().Done()
	}
	if f.denied {
		return imagechain.Header{}, fs.ErrPermission
	}
	return imagechain.Header{Qcow2: true, Backing: f.backing, BackingFormat: "qcow2"}, nil
}

func (s *server) ListImages(context.Context, string) ([]string, error) {
	time.Sleep(s.latency)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.work.listings++
	return slices.Sorted(maps.Keys(s.files)), nil
}

func (s *server) ExamineImages(_ context.Context, b imagechain.Batch) (imagechain.Findings, error) {
	return imagechain.Examine(s, b), nil
}

// spent returns the work since its last call.
func (s *server) spent() (w work) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, s.work = s.work, work{}
	return w
}

func (s *server) disks(names ...string) (disks []imagechain.Chain) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		a := s.files[name].attr
		disks = append(disks, imagechain.Chain{Path: dir + "/" + name, Modified: a.MTime, ID: imagechain.ID{Dev: a.Dev, Ino: a.Ino}})
	}
	return disks
}

// expect searches for the overlays of a disk.
func (s *server) expect(f *Finder, q Query, disk string, finishes bool, want ...string) {
	s.t.Helper()
	time.Sleep(time.Nanosecond) // Only virtual time stands still between two calls.
	q.Disks = s.disks(disk)
	found, err := f.Overlays(s.t.Context(), q)
	var got []string
	for _, image := range found.Overlays[dir+"/"+disk] {
		got = append(got, path.Base(image.Path))
	}
	if err != nil || !slices.Equal(got, want) || finishes != (len(found.Unfinished) == 0) {
		s.t.Errorf("%s has the overlays %q, want %q; unfinished: %q, %v", disk, got, want, found.Unfinished, err)
	}
}

func (s *server) rehearse(f *Finder, want Outlook) {
	s.t.Helper()
	time.Sleep(coarsestTick)
	if got, err := f.Rehearse(s.t.Context(), dir, []string{"vm0.img"}); got != want || err != nil {
		s.t.Errorf("the rehearsal has the result %q, %v; want %q", got, err, want)
	}
}

func TestAllDisksShareOneSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, crowd)
		var names []string
		for i := range 60 {
			names = append(names, fmt.Sprintf("disk%d.img", i))
			s.write(names[i], "")
		}
		s.write("zz", "disk59.img")
		found, err := f.Overlays(t.Context(), Query{Disks: s.disks(names...)})
		must.NoError(t, err)
		if len(found.Overlays[dir+"/disk59.img"]) != 1 || len(found.Overlays[dir+"/disk0.img"])+len(found.Unfinished) > 0 {
			t.Errorf("found %+v", found)
		}
		if w := s.spent(); w.listings != 1 || w.stats > len(s.files) || w.opens > len(s.files) {
			t.Errorf("%+v for %d files", w, len(s.files))
		}
	})
}

func TestVMsOfOneFailureShareOneSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, crowd)
		s.write("old-overlay", "vm4.img")
		time.Sleep(time.Hour)
		s.write("vm0.img", "") // Its search opens none of the crowd, which the other disks then need.
		s.expect(f, Query{After: "proof"}, "vm0.img", true)
		if w := s.spent(); w.opens != 0 {
			t.Errorf("%+v for a disk that is newer than all files", w)
		}
		var starts sync.WaitGroup
		for _, disk := range []string{"vm1.img", "vm2.img", "vm3.img"} {
			starts.Go(func() { s.expect(f, Query{After: "proof"}, disk, true) })
		}
		starts.Wait()
		s.expect(f, Query{After: "proof"}, "vm4.img", true, "old-overlay")
		if w := s.spent(); w.listings != 0 || w.stats > crowd+20 || w.opens > crowd+20 {
			t.Errorf("%+v for four more VMs", w)
		}

		s.write("later", "vm1.img")
		s.expect(f, Query{After: "another proof"}, "vm1.img", true, "later")
		s.write("much-later", "vm2.img")
		time.Sleep(shareFor)
		s.expect(f, Query{After: "another proof"}, "vm2.img", true, "much-later")
	})
}

func TestRehearsedSearchOpensOnlyWhatHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, crowd)
		s.rehearse(f, Learning)
		s.rehearse(f, Finishes)
		s.spent()
		s.rehearse(f, Finishes)
		if w := s.spent(); w.opens != 0 {
			t.Errorf("a rehearsal opens %d files again", w.opens)
		}
		s.write("clone1234", "vm0.img") // The name, the inode and the size stay.
		s.write("new", "clone1234")
		s.expect(f, Query{}, "vm0.img", true, "clone1234", "new")
		if w := s.spent(); w.opens > 4 || w.stats > len(s.files) { // These two, the disk and the template.
			t.Errorf("%+v after two changes", w)
		}
	})
}

func TestRehearsalOpensNoImageThatIsBeingWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, crowd)
		s.rehearse(f, Learning)
		for range 3 {
			time.Sleep(time.Minute)
			s.writeClones(crowd)
			s.rehearse(f, Finishes)
		}
		if w := s.spent(); w.opens != 5 {
			t.Errorf("%d files were opened, want the five idle disks", w.opens)
		}
		s.write("clone2999", "vm0.img")
		s.expect(f, Query{}, "vm0.img", true, "clone2999")
	})
}

func TestRehearsalOnlyListsASmallDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, 10)
		s.rehearse(f, Finishes)
		if w := s.spent(); w != (work{listings: 1}) {
			t.Errorf("%+v", w)
		}
	})
}

func TestWriteInTheTickOfAReadIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, 1)
		before := s.files["clone0000"].attr
		s.expect(f, Query{}, "vm0.img", true)
		if s.write("clone0000", "vm0.img").attr != before {
			t.Fatal("the write shows in the attributes")
		}
		time.Sleep(time.Minute)
		s.expect(f, Query{}, "vm0.img", true, "clone0000")
	})
}

func TestRehearsalPredictsWhetherTheSearchFinishes(t *testing.T) {
	for _, tt := range []struct {
		latency           time.Duration
		running, finishes bool
	}{
		{5 * time.Millisecond, true, true},
		{20 * time.Millisecond, true, false},
		{20 * time.Millisecond, false, true},
		{80 * time.Millisecond, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, f := newServer(t, tt.latency, crowd)
			var outlook Outlook
			for range 3 {
				time.Sleep(time.Minute)
				if tt.running {
					s.writeClones(crowd)
				}
				var err error
				outlook, err = f.Rehearse(t.Context(), dir, []string{"vm0.img"})
				must.NoError(t, err)
			}
			if tt.finishes != (outlook == Finishes) {
				t.Errorf("%+v: the outlook is %q", tt, outlook)
			}
			s.write("zz-new", "vm0.img") // New files come first, so even an unfinished search finds it.
			s.expect(f, Query{}, "vm0.img", tt.finishes, "zz-new")
		})
	}
}

func TestHungFileHidesNoOtherAndIsTriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, crowd)
		s.files["clone0000"].hangs = true
		s.write("zz", "vm0.img")
		s.expect(f, Query{After: "proof"}, "vm0.img", false, "zz")
		s.spent()
		s.expect(f, Query{After: "proof"}, "vm1.img", false)
		if w := s.spent(); w.opens > 1 {
			t.Errorf("%+v for the second VM", w)
		}
	})
}

// stuckStorage has a child process that hangs in the kernel.
type stuckStorage struct{ *server }

func (stuckStorage) ListImages(context.Context, string) ([]string, error) {
	return nil, storagebeat.ErrStuck
}

func TestEarlierSearchThatHangsKeepsNoVMDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, 0)
		f.storage = stuckStorage{s}
		s.expect(f, Query{After: "proof"}, "vm0.img", false)
	})
}

func TestUnreadableFileCountsByItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, 0)
		s.write("vm0.snap", "").denied = true
		s.write("other.snap", "").denied = true
		s.expect(f, Query{}, "vm0.img", true, "vm0.snap")
	})
}

func TestTolerantSearchExaminesOnlyNewAndRelatedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newServer(t, time.Millisecond, crowd)
		q := Query{Tolerance: time.Minute}
		s.expect(f, q, "vm0.img", true)
		s.write("new", "vm0.img")
		s.spent()
		s.expect(f, q, "vm0.img", true, "new")
		if w := s.spent(); w.stats != 2 {
			t.Errorf("%+v for one new overlay", w)
		}
	})
}
