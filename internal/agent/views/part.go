// Package views builds what operators read: the status, and the views of hosts, VMs and incidents.
package views

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/agent/platform"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/predict"
	"github.com/haven-ha/haven/internal/agent/report"
	"github.com/haven-ha/haven/internal/agent/vms"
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

	Clock    evidence.Clock
	Evidence *evidence.Store
	Ledger   *ledger.Store

	Actions    *master.Actions
	Consensus  *consensus.Node
	Detector   *detect.Loop
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Master     *master.Reconciler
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
