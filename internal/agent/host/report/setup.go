package report

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const setupInterval = 10 * time.Second

// WatchSetup keeps the result of Setup up to date until ctx ends.
func (rp *Reporter) WatchSetup(ctx context.Context, examine func(*config.Config, haven.HostID) peer.Setup) {
	for again := true; again; again = sleep.For(ctx, setupInterval) {
		found := examine(rp.d.Config.Current(), rp.d.Host)
		found.UnsquashedMounts = rp.d.UnsquashedMounts()
		found.DeletableTPMs = rp.d.DeletableTPMs(rp.d.Definitions.ProtectedHere())
		rp.setup.Store(&found)
	}
}

// Setup returns the facts about this host's set-up. The caller must not modify them.
func (rp *Reporter) Setup() peer.Setup {
	if found := rp.setup.Load(); found != nil {
		return *found
	}
	return peer.Setup{}
}
