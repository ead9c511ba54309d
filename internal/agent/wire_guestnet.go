package agent

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/netwatch"
)

func (a *Agent) newNetWatch() *netwatch.Watcher {
	return netwatch.New(netwatch.Deps{
		Config: a.cfg, Host: a.hyp.GuestNetworks, Keys: a.selffence.SealKeys,
		Run: fmt.Sprintln(a.d.Host, a.d.Boot, a.d.State, a.d.Incarnation),
		CheckMaster: func(from haven.HostID, term haven.Term) error {
			current, _ := a.consensus.Master()
			return consensus.CheckMaster(from, current, term, a.executor.Highest())
		},
	})
}
