package storagewatch

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/testkit/must"
)

type rehearseFunc func(ctx context.Context, dir string) overlaysearch.Outlook

func (f rehearseFunc) Rehearse(ctx context.Context, dir string, _ []string) (overlaysearch.Outlook, error) {
	return f(ctx, dir), nil
}

// checkFor calls Check as the master does, and returns the last directories with a problem.
func checkFor(t *testing.T, w *Watcher, d time.Duration, disks ...Disk) (folders []Folder) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(3 * time.Second) {
		results, err := w.Check(t.Context(), disks)
		must.NoError(t, err)
		folders = nil
		for _, r := range results {
			folders = append(folders, r.Folders...)
		}
	}
	synctest.Wait()
	return folders
}

func rehearsing(t *testing.T, r rehearseFunc) *Watcher {
	w := watch(t, probeFunc(func(_ context.Context, d Disk) error { return map[string]error{"/bad/a": syscall.EIO}[d.Path] }))
	w.RehearseSearches(r, func() bool { return true })
	return w
}

func TestOnlyWrittenDirectoriesOnWorkingStorageAreRehearsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dirs []string
		w := rehearsing(t, func(_ context.Context, dir string) overlaysearch.Outlook {
			dirs = append(dirs, dir)
			return overlaysearch.Finishes
		})
		bad := checkFor(t, w, rehearseEvery+time.Minute, Disk{"/vms/a", true}, Disk{"/vms/b", true}, Disk{"/base/a", false}, Disk{"/bad/a", true})
		if len(bad) > 0 || !slices.Equal(dirs, []string{"/vms", "/vms"}) {
			t.Errorf("rehearsed %q, and reported %v", dirs, bad)
		}
	})
}

func TestSlowSearchIsReportedFromItsSecondRehearsalUntilItIsFixed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outlook, disk := overlaysearch.TooSlow, Disk{"/vms/a", true}
		w := rehearsing(t, func(context.Context, string) overlaysearch.Outlook { return outlook })
		if bad := checkFor(t, w, 6*time.Second, disk); len(bad) > 0 {
			t.Errorf("after one rehearsal: %v", bad)
		}
		if bad := checkFor(t, w, time.Second, disk); !slices.Equal(bad, []Folder{{"/vms", overlaysearch.TooSlow}}) {
			t.Errorf("after two rehearsals: %v", bad)
		}
		outlook = overlaysearch.Finishes
		if bad := checkFor(t, w, rehearseFailingEvery+6*time.Second, disk); len(bad) > 0 {
			t.Errorf("after the fix: %v", bad)
		}
	})
}

// P5, P8.
func TestDirectoryBehindHungRehearsalsIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := rehearsing(t, func(ctx context.Context, _ string) overlaysearch.Outlook {
			<-ctx.Done()
			return overlaysearch.Finishes
		})
		disks := []Disk{{"/a/a", true}, {"/b/a", true}, {"/c/a", true}}
		if bad := checkFor(t, w, untestedAfter, disks...); len(bad) > 0 {
			t.Errorf("in the first minute: %v", bad)
		}
		if bad := checkFor(t, w, 6*time.Second, disks...); !slices.Equal(bad, []Folder{{"/c", overlaysearch.Untested}}) {
			t.Errorf("after a minute: %v", bad)
		}
	})
}
