package agent

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func (a *Agent) newFence() *fenceFencer {
	return newFencePart(fenceDeps{
		Config: a.cfg, Echo: a.d.Echo, Host: a.d.Host, Log: a.log,
		Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned,
		Consensus: a.consensus, Detector: a.detect.loop, Heartbeats: a.heartbeat, Hosts: a.members,
		Notices: a.notices, Power: a.power, Prober: a.detect.prober, SelfFence: a.selffence,
	})
}

func (a *Agent) newMaster() *masterParts {
	return newMasterPart(masterDeps{
		Config: a.cfg, Credentials: a.d.Credentials, Disks: a.d.Disks, Host: a.d.Host, Log: a.log,
		Metrics: a.d.Metrics, Version: a.d.Version,
		Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Mux: a.mux, Peers: a.peers, Refusals: a.refusals,
		Requests: a.requests, Tasks: &a.owned, Throttle: a.quiet,
		Consensus: a.consensus, DataDisk: a.datadisk, Detector: a.detect.loop, Fencer: a.fence, Hosts: a.members,
		Notices: a.notices, Orders: a.vms.orders, Power: a.power, SelfCheck: a.detect.selfCheck,
		LockWaits: func(ctx context.Context, failed []haven.HostID) []client.LockWait {
			return a.diagnose.lockWaits(ctx, failed)
		},
	})
}
