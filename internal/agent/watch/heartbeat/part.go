// Package heartbeat writes and reads heartbeats on shared storage.
package heartbeat

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	"github.com/haven-ha/haven/storagebeat"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot        haven.BootID
	Boottime    func() time.Duration
	Config      *config.Live
	Host        haven.HostID
	Incarnation haven.Incarnation
	Log         *slog.Logger
	State       haven.StateID
	Stores      []Store
	OpenStore   storeset.Opener // optional

	Consensus *consensus.Node
	Hosts     *members.List
	Startup   *evidence.Startup

	// The functions below come from parts that are built later. They are called only once all parts exist.

	// Isolated reports whether this host considers itself isolated.
	Isolated func() bool
	// HeartbeatSource returns, for one store, the source of heartbeat content and a callback for completed
	// writes.
	HeartbeatSource func() (content func() storagebeat.Heartbeat, wrote func(storagebeat.Heartbeat))
}

// Stores writes this host's heartbeat to every store and reads those of other hosts.
type Stores struct {
	d *Deps

	set          *storeset.Set   // nil on a witness
	Searches     []*LedgerSearch // one for each store that the agent started with
	snapshotPool sync.Pool       // buffers for BorrowSnapshots
	watchMu      sync.Mutex      // guards watched
	watched      []haven.HostID  // hosts whose heartbeats the master last asked for
	pausedUntil  atomic.Int64    // by Deps.Boottime; see Pause
	rebooted     atomic.Bool     // see NoteRebooted
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Stores {
	return &Stores{d: &d}
}
