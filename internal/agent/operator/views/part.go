// Package views builds what operators read: the status, and the views of hosts, VMs and incidents.
package views

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/agent/master/predict"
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
	Hypervisor  vms.Hypervisor // nil on a witness
	Version     string

	Clock     evidence.Clock
	Evidence  *evidence.Store
	Inventory *inventory.Watcher
	Ledger    *ledger.Store

	Actions    *master.Actions
	Consensus  *consensus.Node
	Detector   *detect.Loop
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Master     *master.Reconciler
	Notices    *notices.Sender
	Planner    *predict.Planner
	Platform   *platform.Manager
	Power      *power.Devices
	Reporter   *report.Reporter
	SelfCheck  *detect.SelfCheck

	// Rebalance returns the status's sentence about rebalancing. It is called only once all parts exist.
	Rebalance func() string
}

// Views answers the operator's read requests.
type Views struct {
	d *Deps

	enrolment enrolment
}

// New returns the part. It does no I/O.
func New(d Deps) *Views { return &Views{d: &d} }

// WithLedger returns the views of another copy of the ledger.
func (vw *Views) WithLedger(other *ledger.Store) *Views {
	if other == vw.d.Ledger {
		return vw
	}
	d := *vw.d
	d.Ledger = other
	return New(d)
}
