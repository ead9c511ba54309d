package transfer

import (
	"errors"
	"time"
)

// ErrStalled means that a migration made no progress while its guest was stopped.
var ErrStalled = errors.New("its guest was stopped and no memory was copied, so Haven cancelled the migration. " +
	"Check the target and the network to it")

// A migration has stalled once its progress has been the same for stallTime, and in stallReports reports.
const (
	stallTime    = 10 * time.Second
	stallReports = 5
)

// Stall decides from a migration's progress whether it keeps a guest stopped for nothing.
//
// A slow switch-over is no stall. QEMU reports nothing while it flushes disks or saves devices, and has no memory
// left to send while the target takes over.
type Stall struct {
	latest  Progress
	since   time.Time // of the first report that equals latest
	reports int
}

// Observe returns ErrStalled when the migration should be cancelled.
func (s *Stall) Observe(p Progress, now time.Time) error {
	if p != s.latest {
		*s = Stall{latest: p, since: now}
	}
	s.reports++
	lasts := s.reports >= stallReports && now.Sub(s.since) >= stallTime
	if lasts && p.GuestStopped && p.Remaining > 0 {
		return ErrStalled
	}
	return nil
}
