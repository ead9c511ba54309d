// Package diagnose gathers the facts for "haven doctor".
package diagnose

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config     *config.Live
	Disks      detect.Disks
	Helper     detect.HelperProbe // optional
	Host       haven.HostID
	Hypervisor vms.Hypervisor // nil on a witness
	Machine    *Machine       // nil on a simulated host
	Net        netx.Stack
	Version    string

	Client *client.Client
	Ledger *ledger.Store
	Peers  *peer.Calls

	Consensus   *consensus.Node
	Definitions *vms.Definitions
	Guard       *startguard.Guard
	Heartbeats  *heartbeat.Stores
	Paths       *paths.Monitor
	Planner     *predict.Planner
	Power       *power.Devices
	SelfCheck   *detect.SelfCheck
	SelfFence   *selffence.Guard
	Settings    *settings.Store

	// FailingGuests comes from a part that is built later. Only the master knows any.
	FailingGuests func() []client.VM
}

// Doctor examines hosts and the cluster.
type Doctor struct {
	d *Deps

	examining chan struct{} // holds a token during an examination of all hosts
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Doctor {
	return &Doctor{d: &d, examining: make(chan struct{}, 1)}
}
