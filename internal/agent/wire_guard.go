package agent

import (
	"context"

	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/ledger"
)

func (a *Agent) newStartGuard() *startguard.Guard {
	return startguard.New(startguard.Deps{
		Boot: a.d.Boot, Config: a.cfg, Host: a.d.Host, Hook: a.hyp.Guard, Log: a.log,
		Inventory: a.watch, Orders: a.vms.Orders, Peers: a.peers, Throttle: a.quiet,
		Master: a.consensus.Master, Publish: a.notices.Publish,
		Audit: func(act ledger.Act) error { return a.operator.Audit.RecordLater(act) },
	})
}

// CheckStart answers as this agent answers libvirt's hook. An error refuses the start.
func (a *Agent) CheckStart(ctx context.Context, s hook.Start) error { return a.guard.Check(ctx, s) }
