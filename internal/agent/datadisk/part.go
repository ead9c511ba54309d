// Package datadisk watches the disk that holds this host's Raft log and order journal.
package datadisk

import (
	"log/slog"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/sys/diskspace"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Config
	Host   haven.HostID
	Log    *slog.Logger
	Room   func() error
	Space  func() (diskspace.Usage, error)

	Throttle *obs.Throttle

	Notices *notices.Sender

	// These come from parts that are built later. They are called only once all parts exist.
	ReportSoon func()
}

// Monitor checks that this host's data directory has space and can be written.
type Monitor struct {
	d *Deps

	state atomic.Pointer[dataDiskState]
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Monitor {
	p := &Monitor{d: &d}
	return p
}
