package agent

import (
	"log/slog"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// selffenceDeps is what this package needs from the host and from other parts of the agent.
type selffenceDeps struct {
	Boot       haven.BootID
	Boottime   func() time.Duration
	Config     *config.Config
	GossipKeys []cluster.Key
	Host       haven.HostID
	Log        *slog.Logger
	Metrics    *prom.Metrics
	Reset      func() error
	Watchdog   *Watchdog

	Evidence *evidence
	Executor *vmrestart.Executor
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus  *consensusNode
	Heartbeats *heartbeatStores
	Notices    *noticesSender

	// These come from parts that are built later. They are called only once all parts exist.
	ReportSoon func()
}

// selffenceGuard makes this host reset itself: it keeps the watchdog and obeys poison pills.
type selffenceGuard struct {
	d *selffenceDeps

	pills *pills
	dog   *dog // nil: there is no watchdog
}

// newSelffencePart returns the part without starting it. It does no I/O.
func newSelffencePart(d selffenceDeps) *selffenceGuard {
	p := &selffenceGuard{d: &d}
	return p
}
