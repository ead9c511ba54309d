// Package heartbeat writes and reads heartbeats on shared storage.
package heartbeat

import (
	"log/slog"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot        haven.BootID
	Boottime    func() time.Duration
	Config      *config.Config
	Host        haven.HostID
	Incarnation haven.Incarnation
	Log         *slog.Logger
	State       haven.StateID
	Stores      []Store

	Consensus *consensus.Node
	Hosts     *members.List

	// These come from parts that are built later. They are called only once all parts exist.
	Isolated     func() bool
	WatchedBeats func() (content func() storagebeat.Beat, wrote func(storagebeat.Beat))
}

// Stores writes this host's heartbeat to every store and reads those of other hosts.
type Stores struct {
	d *Deps

	Monitors []*storagebeat.Monitor
	Searches []*Search      // one for each monitor
	glances  sync.Pool      // see glance
	watchMu  sync.Mutex     // guards troubled
	troubled []haven.HostID // as the master said last
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Stores {
	p := &Stores{d: &d}
	return p
}
