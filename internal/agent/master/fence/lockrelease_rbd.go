package fence

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// RBDUnlocker removes one host's locks from RBD images, and says what it did. It calls check between the listing of
// a lock and its removal, and returns the error of a check that fails.
type RBDUnlocker interface {
	Unlock(ctx context.Context, images []string, check func(context.Context) error) (summary string, err error)
}

// OpenRBDUnlocker returns the unlocker for a dead host's images in one pool.
type OpenRBDUnlocker func(cfg *config.Config, host haven.HostID, pool string) (RBDUnlocker, error)

// releaseRBD removes a dead host's locks from the images of its VMs in one pool.
//
// A listing waits while Ceph stalls, so the checks of P11 come after it. A lock that was listed before the host was
// found silent does not belong to a boot that is running.
func (r *lockReleaser) releaseRBD(ctx context.Context, job lockrelease.Job) (string, error) {
	unlocker, err := r.fc.d.RBD(r.fc.d.Config.Current(), job.Host, job.RBDPool)
	if err != nil {
		return "", err
	}
	var images []string
	r.fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { images = job.Images(s) })
	summary, err := unlocker.Unlock(ctx, images, func(ctx context.Context) error { return r.checkMayRelease(ctx, job) })
	if err != nil && summary != "" {
		return "", fmt.Errorf("%w; of the other images: %s", err, summary)
	}
	return summary, err
}
