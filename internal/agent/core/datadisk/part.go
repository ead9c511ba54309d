// Package datadisk watches the disk that holds this host's Raft log and order journal.
package datadisk

import (
	"log/slog"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/sys/diskspace"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID
	Log    *slog.Logger
	// CheckWritable returns an error if the order journal is not writable.
	CheckWritable func() error
	// MeasureSpace measures the file system of the data directory.
	MeasureSpace func() (diskspace.Usage, error)

	Throttle *obs.Throttle

	Notices *notices.Sender

	// ReportSoon triggers an early report to the master. It is called only once all parts exist.
	ReportSoon func()
}

// Monitor checks that this host's data directory has space and can be written.
type Monitor struct {
	d *Deps

	state atomic.Pointer[state]
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Monitor {
	return &Monitor{d: &d}
}
