package agent

import (
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/fence"
)

func (a *Agent) newLockCheck() *lockcheck.Checker {
	return lockcheck.New(lockcheck.Deps{
		Config: a.cfg, Host: a.d.Host, Boot: a.d.Boot, Log: a.log, NFS: a.d.NFS, Step: a.d.LockRelease,
		Consensus: a.consensus, Ledger: a.ledger, Peers: a.peers, Throttle: a.quiet,
	})
}

func (a *Agent) newFence() *fence.Fencer {
	return fence.New(fence.Deps{
		Config: a.cfg, Echo: a.d.Echo, Host: a.d.Host, Log: a.log, NFS: a.d.NFS, Step: a.d.LockRelease,
		Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned,
		Consensus: a.consensus, Detector: a.detect.Loop, Heartbeats: a.heartbeat, Hosts: a.members,
		Notices: a.notices, Power: a.power, Prober: a.detect.Prober, SelfFence: a.selffence,
	})
}

func (a *Agent) newMaster() *master.Parts {
	return master.New(master.Deps{
		Config: a.cfg, Disks: a.d.Disks, Host: a.d.Host, Log: a.log,
		Metrics: a.d.Metrics, Version: a.d.Version,
		Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Mux: a.mux, Peers: a.peers, Refusals: a.refusals,
		Requests: a.requests, Tasks: &a.owned, Throttle: a.quiet,
		Consensus: a.consensus, Detector: a.detect.Loop, Dumps: a.kdump, Fencer: a.fence, Hosts: a.members,
		Notices: a.notices, Orders: a.vms.Orders, Power: a.power, Transition: a.transition, Settings: a.settings,
		Heartbeats: a.heartbeat,
	})
}
