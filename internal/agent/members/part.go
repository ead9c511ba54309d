// Package members knows the configured hosts: their names, roles and addresses.
package members

import (
	"github.com/haven-ha/haven/internal/config"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
}

// List is the list of configured hosts, with their roles and addresses.
type List struct {
	d *Deps

	fingerprint string // of the settings that all hosts must share
	roster      roster
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *List {
	return &List{d: &d, fingerprint: d.Config.Current().Fingerprint()}
}
