package revision

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/sys/patience"
)

// lockTestTimeout bounds each of the two passes of TestLocks. The dead host's VMs wait for the result.
const lockTestTimeout = time.Second

// TestLocks tests the locks of the images that a dead host's VMs were recorded with. QEMU gives up the write lock of
// an image when it switches to another one. An image without that lock counts as unlocked only if the storage is seen
// to keep locks: it has the read lock of a backing file, or another image on its mount has a write lock.
func (h Host) TestLocks(ctx context.Context, images []string) (found peer.ImageLocks) {
	usages, errs := h.readUsages(ctx, images)
	for _, err := range errs {
		switch {
		case err == nil, errors.Is(err, fs.ErrPermission): // With root_squash, no host may open the image.
		case errors.Is(err, context.DeadlineExceeded):
			found.TimedOut = true
		default:
			found.Failed = true
		}
	}
	lockedOn := map[string]string{} // one locked image of each mount
	for i, u := range usages {
		if u.Written {
			found.Locked = append(found.Locked, images[i])
			lockedOn[u.Mount] = images[i]
		}
	}
	ctx, cancel := patience.WithTimeout(ctx, lockTestTimeout)
	defer cancel()
	keepsLocks := map[string]bool{}
	for i, u := range usages {
		if u.Mount == "" || u.Written {
			continue
		}
		// All locks of a host end together, perhaps during the first pass. So the locked image is tested again.
		if other, untested := lockedOn[u.Mount]; untested {
			again, err := h.Images.ReadImageUsage(ctx, other)
			keepsLocks[u.Mount] = err == nil && again.Written
			delete(lockedOn, u.Mount)
		}
		if u.Read || keepsLocks[u.Mount] {
			found.Unlocked = append(found.Unlocked, images[i])
		}
	}
	return found
}

// readUsages returns the usage of each image, or a zero usage and the reason why it cannot be tested.
func (h Host) readUsages(ctx context.Context, images []string) ([]imagelock.Usage, []error) {
	ctx, cancel := patience.WithTimeout(ctx, lockTestTimeout)
	defer cancel()
	usages := make([]imagelock.Usage, len(images))
	errs := make([]error, len(images))
	var tests sync.WaitGroup
	for i, image := range images {
		tests.Go(func() {
			u, err := h.Images.ReadImageUsage(ctx, image)
			if err != nil {
				h.Log.Debug("cannot test the locks of an image", "image", image, "error", err)
				errs[i] = cmp.Or(ctx.Err(), err)
				return
			}
			usages[i] = u
		})
	}
	tests.Wait()
	return usages, errs
}
