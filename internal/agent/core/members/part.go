// Package members knows the configured hosts: their names, roles and addresses, and the rules by
// which the list of them changes.
package members

import (
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID
	Ledger *ledger.Store
}

// List is the list of configured hosts, with their roles and addresses. It follows the
// configuration in force.
type List struct {
	d *Deps

	roster atomic.Pointer[roster]
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *List { return &List{d: &d} }
