// Package rebalance improves the placement of VMs by live migration. The master keeps a proposal, which is
// a list of migrations, up to date and serves it. A run carries out a proposal, one move at a time.
// vmrestart.Rebalance chooses the moves, this package approves each in turn, and the reconcile loop
// performs them.
package rebalance

import (
	"log/slog"
	"sync/atomic"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Log    *slog.Logger
	Ledger *ledger.Store

	Audit     *operator.Audit
	Consensus *consensus.Node
	Hosts     *members.List
	Master    *master.Reconciler
}

// Balancer proposes migrations and has them made.
type Balancer struct {
	d *Deps

	planning chan struct{} // holds a token while a proposal is computed
	latest   atomic.Pointer[proposal]
	obstacle atomic.Pointer[obstacle]
	started  chan struct{} // wakes Run
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Balancer {
	return &Balancer{d: &d, planning: make(chan struct{}, 1), started: make(chan struct{}, 1)}
}

func (b *Balancer) mode() config.RebalanceMode { return b.d.Config.Current().Migration.Rebalance }

// currentRun returns a copy of the latest run, or nil.
func (b *Balancer) currentRun() (run *ledger.Rebalance) {
	b.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Rebalance != nil {
			run = new(*s.Rebalance)
		}
	})
	return run
}
