package agent

import (
	"github.com/haven-ha/haven/internal/config"
)

// membersDeps is what this package needs from the host and from other parts of the agent.
type membersDeps struct {
	Config *config.Config
}

// membersList is the list of configured hosts, with their roles and addresses.
type membersList struct {
	d *membersDeps

	// configSHA is the fingerprint of the shared settings in cfg.
	configSHA string
	roster    roster
}

// newMembersPart returns the part without starting it. It does no I/O.
func newMembersPart(d membersDeps) *membersList {
	p := &membersList{d: &d}
	p.configSHA = d.Config.Fingerprint()
	return p
}
