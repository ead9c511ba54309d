package agent

import (
	"log/slog"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
)

// telemetryDeps is what this package needs from the host and from other parts of the agent.
type telemetryDeps struct {
	Config      *config.Config
	Credentials *pki.Credentials
	Host        haven.HostID
	Hypervisor  Hypervisor
	Log         *slog.Logger
	Version     string

	Evidence  *evidence
	Inventory *watcher
	Ledger    *ledger.Store

	Consensus  *consensusNode
	DataDisk   *datadiskMonitor
	Detector   *detectLoop
	Heartbeats *heartbeatStores
	Hosts      *membersList
	Notices    *noticesSender
	Planner    *masterPlanner
	Power      *powerDevices
	SelfCheck  *detectSelfCheck
	Views      *operatorViews
}

// telemetryMetrics exposes the state of the other parts as Prometheus metrics.
type telemetryMetrics struct {
	d *telemetryDeps
}

// newTelemetryPart returns the part without starting it. It does no I/O.
func newTelemetryPart(d telemetryDeps) *telemetryMetrics {
	p := &telemetryMetrics{d: &d}
	return p
}
