// Package bugreport collects the files of "haven report". Each host removes the secrets from its own
// files before they leave it. Nothing here needs a master.
package bugreport

import (
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/ledger"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config     *config.Live
	Host       haven.HostID
	Hypervisor vms.Hypervisor    // nil on a witness
	Machine    *diagnose.Machine // nil on a simulated host
	Logs       Logs
	Recordings flight.Disk     // optional
	Secrets    *config.Secrets // optional
	Version    string

	Client    *client.Client
	Inventory *inventory.Watcher
	Ledger    *ledger.Store
	Peers     *peer.Calls

	Audit     *operator.Audit
	Consensus *consensus.Node
	Doctor    *diagnose.Doctor
	Views     *views.Views
}

// Collector makes the parts of bug reports.
type Collector struct {
	d *Deps

	collecting chan struct{}                 // holds a token during a collection, so a hung disk blocks only one goroutine
	latest     atomic.Pointer[reportRequest] // nil until somebody has asked for the cluster's part
}

// New returns the part. It does no I/O.
func New(d Deps) *Collector {
	return &Collector{d: &d, collecting: make(chan struct{}, 1)}
}
