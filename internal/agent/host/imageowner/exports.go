package imageowner

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	exportsInterval = 10 * time.Second
	// retestAfter is the time between two tests of an export. The server does not announce a change of its options.
	retestAfter = time.Minute
	// imagesPerTest bounds the images among which a test looks for one that depends on its owner.
	imagesPerTest = 32
)

// exportTest is the last result for a mount, and the time of the next test.
type exportTest struct {
	unsquashed bool
	due        time.Time
}

// RunExports keeps the result of Unsquashed up to date until ctx ends.
func (w *Watcher) RunExports(ctx context.Context) {
	for sleep.For(ctx, exportsInterval) {
		w.testExports(ctx, time.Now())
	}
}

// Unsquashed returns the NFS mounts on which this host's libvirt can take an image from a protected VM. No hook runs
// for "virsh attach-disk", so only the server or libvirt's configuration can prevent that. The caller must not modify
// the result. A nil Watcher has none.
func (w *Watcher) Unsquashed() []string {
	if w == nil {
		return nil
	}
	if points := w.unsquashed.Load(); points != nil {
		return *points
	}
	return nil
}

func (w *Watcher) testExports(ctx context.Context, now time.Time) {
	var images map[string][]string
	if w.d.Machine.ChangesOwners() {
		images = w.imagesOnNFS()
	}
	tests := map[string]exportTest{}
	var unsquashed []string
	for _, point := range slices.Sorted(maps.Keys(images)) {
		test := w.exports[point]
		if !now.Before(test.due) {
			test = w.testExport(ctx, now, test, images[point])
		}
		tests[point] = test
		if test.unsquashed {
			unsquashed = append(unsquashed, point)
		}
	}
	w.exports = tests
	w.unsquashed.Store(&unsquashed)
}

func (w *Watcher) testExport(ctx context.Context, now time.Time, last exportTest, images []string) exportTest {
	atRisk, err := w.d.Machine.Unsquashed(ctx, string(w.d.Host), images)
	test := exportTest{due: now.Add(retestAfter)}
	switch {
	case errors.Is(err, imagelock.ErrNothingAtRisk): // QEMU runs as root, or the VMs are still starting.
	case err != nil:
		w.d.Log.Debug("cannot test an export for root_squash", "image", images[0], "error", err)
		test.unsquashed = last.unsquashed
	default:
		test.unsquashed = atRisk != ""
	}
	return test
}

// imagesOnNFS returns images of the cluster's running protected VMs, by their mount point on this host. Other file
// systems check the owner only when a file is opened.
func (w *Watcher) imagesOnNFS() map[string][]string {
	var all []string
	w.d.ViewLedger(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if vm.Unprotected || !vm.RunsOrStarts() {
				continue
			}
			for _, disk := range vm.Facts.Needs.Writes {
				if fileid.OnNFS(disk.ID) && !disk.Shareable {
					all = append(all, disk.Name)
				}
			}
		}
	})
	if len(all) == 0 {
		return nil
	}
	mounts, _ := w.d.Machine.Mounts() // Without them, nothing is known to be shared.
	images := map[string][]string{}
	perDir := map[string]int{} // Thousands of images in one directory need not all be looked up.
	for _, image := range all {
		if perDir[filepath.Dir(image)] >= imagesPerTest {
			continue
		}
		place, shared := mounts.SharedPlace(image)
		if !shared {
			continue
		}
		perDir[filepath.Dir(image)]++
		if len(images[place.Point]) < imagesPerTest {
			images[place.Point] = append(images[place.Point], image)
		}
	}
	return images
}
