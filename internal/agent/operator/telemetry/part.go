// Package telemetry exposes the agent's state as metrics, and warns before its certificate expires.
package telemetry

import (
	"log/slog"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/datadisk"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config      *config.Live
	Credentials *pki.Credentials
	Host        haven.HostID
	Hypervisor  vms.Hypervisor
	Log         *slog.Logger
	Version     string

	Evidence  *evidence.Store
	Inventory *inventory.Watcher
	Ledger    *ledger.Store

	Consensus  *consensus.Node
	DataDisk   *datadisk.Monitor
	Detector   *detect.Loop
	Heartbeats *heartbeat.Stores
	Paths      *paths.Monitor
	Hosts      *members.List
	Notices    *notices.Sender
	Master     *master.Reconciler
	Planner    *predict.Planner
	Power      *power.Devices
	SelfCheck  *detect.SelfCheck
	Views      *views.Views
}

// Metrics exposes the state of the other parts as Prometheus metrics.
type Metrics struct {
	d *Deps
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Metrics {
	return &Metrics{d: &d}
}
