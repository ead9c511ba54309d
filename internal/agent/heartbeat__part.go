package agent

import (
	"log/slog"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// heartbeatDeps is what this package needs from the host and from other parts of the agent.
type heartbeatDeps struct {
	Boot        haven.BootID
	Boottime    func() time.Duration
	Config      *config.Config
	Host        haven.HostID
	Incarnation haven.Incarnation
	Log         *slog.Logger
	State       haven.StateID
	Stores      []Store

	Consensus *consensusNode
	Hosts     *membersList

	// These come from parts that are built later. They are called only once all parts exist.
	Isolated     func() bool
	WatchedBeats func() (content func() storagebeat.Beat, wrote func(storagebeat.Beat))
}

// heartbeatStores writes this host's heartbeat to every store and reads those of other hosts.
type heartbeatStores struct {
	d *heartbeatDeps

	monitors []*storagebeat.Monitor
	searches []*search      // one for each monitor
	glances  sync.Pool      // see glance
	watchMu  sync.Mutex     // guards troubled
	troubled []haven.HostID // as the master said last
}

// newHeartbeatPart returns the part without starting it. It does no I/O.
func newHeartbeatPart(d heartbeatDeps) *heartbeatStores {
	p := &heartbeatStores{d: &d}
	return p
}
