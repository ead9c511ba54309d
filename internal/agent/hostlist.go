package agent

import (
	"context"
	"slices"

	"github.com/haven-ha/haven"
)

// followHostList passes each change of the host list to the parts that keep state by host, until
// ctx ends. All other parts read the list when they need it.
func (a *Agent) followHostList(ctx context.Context) error {
	hosts := a.d.Config.HostIDs()
	for {
		cfg, replaced := a.cfg.Watch()
		if err := a.consensus.SetGossipPeers(cfg); err != nil {
			return err
		}
		if now := cfg.HostIDs(); !slices.Equal(now, hosts) {
			a.mux.SetHosts(len(now))
			for _, id := range hosts {
				if _, stays := cfg.Hosts[id]; !stays {
					a.forgetHost(id)
				}
			}
			a.log.Info("the host list changed", "hosts", len(now), "was", len(hosts))
			a.detect.Loop.Wake()
			hosts = now
		}
		select {
		case <-ctx.Done():
			return nil
		case <-replaced:
		}
	}
}

// forgetHost drops what is known of a removed host, so that a new host of that name starts afresh.
func (a *Agent) forgetHost(id haven.HostID) {
	a.ev.Forget(id)
	a.detect.Loop.Watchdogs.Forget(id)
	a.transport.CloseIdleConnections()
}
