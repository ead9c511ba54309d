package views

import (
	"cmp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

// configuredPolicy returns the policy fields that the settings decide for a VM on host. A VM without
// a host gets the cluster's.
func configuredPolicy(cfg *config.Config, host haven.HostID) haven.Policy {
	own := cfg.Hosts[host].Response
	p := haven.Policy{
		StorageLost: haven.StorageLostPolicy(cmp.Or(own.StorageLost, cfg.Response.StorageLost.Action)),
		Isolation:   haven.IsolationPolicy(cmp.Or(own.Isolation, cfg.Response.Isolation.Action)),
		Failback:    haven.FailbackOff,
		NetworkLost: cfg.Response.NetworkLost.Action,
	}
	if cfg.Migration.FailbackAfterFailure {
		p.Failback = haven.FailbackOn
	}
	return p
}
