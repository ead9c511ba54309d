package agent

import (
	"log/slog"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/sys/diskspace"
)

// datadiskDeps is what this package needs from the host and from other parts of the agent.
type datadiskDeps struct {
	Config *config.Config
	Host   haven.HostID
	Log    *slog.Logger
	Room   func() error
	Space  func() (diskspace.Usage, error)

	Throttle *obs.Throttle

	Notices *noticesSender

	// These come from parts that are built later. They are called only once all parts exist.
	ReportSoon func()
}

// datadiskMonitor checks that this host's data directory has space and can be written.
type datadiskMonitor struct {
	d *datadiskDeps

	dataDisk atomic.Pointer[dataDiskState]
}

// newDatadiskPart returns the part without starting it. It does no I/O.
func newDatadiskPart(d datadiskDeps) *datadiskMonitor {
	p := &datadiskMonitor{d: &d}
	return p
}
