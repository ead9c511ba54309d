// Package rolling carries out rolls and cluster shutdowns. A roll is a rolling update: it drains one host
// after another, and runs a program there or reboots it. Package rollout decides on each step. On the
// master, this package commits the steps and calls the hosts. On each host, it runs the programs, and
// reboots or powers off.
package rolling

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// ServiceManager runs programs that outlive the agent, and shuts this host down.
type ServiceManager interface {
	// Check returns why it could not run these programs or shut the host down.
	Check(ctx context.Context, programs ...string) error
	// Run starts a program unless that unit was started before in this boot, and returns its state.
	Run(ctx context.Context, unit string, argv []string) (ended bool, failure string, err error)
	Reboot(ctx context.Context) error
	// PowerOff powers off after a delay. A repeated call does not extend it.
	PowerOff(ctx context.Context, delay time.Duration) error
}

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boot     haven.BootID
	Config   *config.Live
	Host     haven.HostID
	Log      *slog.Logger
	Services ServiceManager // optional

	Executor  *vmrestart.Executor
	Inventory *inventory.Watcher
	Ledger    *ledger.Store
	Peers     *peer.Calls

	Audit     *operator.Audit
	Consensus *consensus.Node
	Detector  *detect.Loop
	Master    *master.Reconciler
	Notices   *notices.Sender
	Planner   *predict.Planner
	Settings  *settings.Store
}

// Driver is one agent's part in rolls and cluster shutdowns.
type Driver struct {
	d *Deps

	lastOutcome atomic.Pointer[outcome]
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Driver { return &Driver{d: &d} }
