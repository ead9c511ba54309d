package agent

import (
	"log/slog"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// fenceDeps is what this package needs from the host and from other parts of the agent.
type fenceDeps struct {
	Config *config.Config
	Echo   Echo
	Host   haven.HostID
	Log    *slog.Logger

	Evidence *evidence
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup

	Consensus  *consensusNode
	Detector   *detectLoop
	Heartbeats *heartbeatStores
	Hosts      *membersList
	Notices    *noticesSender
	Power      *powerDevices
	Prober     *detectProber
	SelfFence  *selffenceGuard
}

// fenceFencer fences hosts for the master, with fence devices and poison pills, and then releases
// their storage locks.
type fenceFencer struct {
	d *fenceDeps

	sent *sentPills
}

// newFencePart returns the part without starting it. It does no I/O.
func newFencePart(d fenceDeps) *fenceFencer {
	p := &fenceFencer{d: &d}
	p.sent = newSentPills()
	return p
}
