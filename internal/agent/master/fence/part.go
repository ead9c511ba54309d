// Package fence carries out the master's decision to fence a host. It also decides whether the result proves that
// the host can no longer write to its VMs' disks.
package fence

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	// nil if this host cannot ping
	Echo detect.Echo
	Host haven.HostID
	Log  *slog.Logger
	// for the three kinds of lock release; each may be nil
	NFS  *lockcheck.NFS
	RBD  OpenRBDUnlocker
	Step lockcheck.StepCommand
	// nil if no helpers are configured
	EndLease HelperLeaseEnd

	Evidence *evidence.Store
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Peers    *peer.Calls
	// owns the goroutines that this package starts
	Tasks *sync.WaitGroup

	Consensus  *consensus.Node
	Detector   *detect.Loop
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Notices    *notices.Sender
	Power      *power.Devices
	Prober     *detect.Prober
	SelfFence  *selffence.Guard

	// BeforeRelease is called before each release of the locks of an incident's host. It comes from a part that is
	// built later.
	BeforeRelease func(context.Context, *consensus.Leadership, haven.IncidentID) error
}

// Fencer fences hosts for the master, with fence devices and poison pills, and then releases
// their storage locks.
type Fencer struct {
	d *Deps

	pills       *sentPills
	releases    atomic.Value // the latest lockrelease.Output
	leaseProbes leaseProbes
	// helperProblems has the results of RunHelperTests.
	helperProblems atomic.Pointer[map[haven.HostID]string]
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Fencer {
	return &Fencer{d: &d, pills: newSentPills()}
}
