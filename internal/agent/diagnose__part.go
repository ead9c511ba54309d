package agent

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/peer"
)

// diagnoseDeps is what this package needs from the host and from other parts of the agent.
type diagnoseDeps struct {
	Config     *config.Config
	Helper     HelperProbe
	Host       haven.HostID
	Hypervisor Hypervisor
	Machine    *Machine
	Net        netx.Stack
	Version    string

	Client *client.Client
	Clock  clock
	Ledger *ledger.Store
	Peers  *peer.Calls

	Actions     *masterActions
	Consensus   *consensusNode
	Definitions *vmsDefinitions
	Detector    *detectLoop
	Heartbeats  *heartbeatStores
	Master      *masterReconciler
	Planner     *masterPlanner
	Power       *powerDevices
	Prober      *detectProber
	SelfCheck   *detectSelfCheck
	SelfFence   *selffenceGuard
}

// diagnoseDoctor examines hosts and the cluster, and plays failures through without causing them.
type diagnoseDoctor struct {
	d *diagnoseDeps

	examining chan struct{} // holds a token during an examination of all hosts
}

// newDiagnosePart returns the part without starting it. It does no I/O.
func newDiagnosePart(d diagnoseDeps) *diagnoseDoctor {
	p := &diagnoseDoctor{d: &d}
	p.examining = make(chan struct{}, 1)
	return p
}
