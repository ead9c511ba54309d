package master

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// Time limits of the master's calls.
const (
	sendTimeout  = 3 * time.Second
	FetchTimeout = 5 * time.Second
)

// perform carries out one action, and passes its result to the reconciler.
func (ac *Actions) perform(ctx context.Context, m *Term, act recovery.Action) {
	d := recovery.Done{Action: act, Begun: time.Now()}
	switch act := act.(type) {
	case recovery.Fence:
		pill := ac.d.Fencer.SendPill(ctx, m.Leadership, act)
		ac.d.Fencer.Fence(ctx, m.Leadership, act, &d)
		fence.AddPillOutcome(&d, pill)
	case recovery.PowerOn:
		ac.d.Fencer.PowerOn(ctx, m.Leadership, act, &d)
	case recovery.Blink:
		ac.d.Fencer.Blink(ctx, m.Leadership, act, &d)
	case recovery.Cut:
		ac.d.Fencer.Cut(ctx, m.Leadership, act, &d)
	case recovery.StopStale:
		ac.d.Fencer.StopStale(ctx, m.Leadership, act, &d)
	case recovery.Readmit:
		ac.d.Fencer.Readmit(ctx, m.Leadership, act, &d)
	case recovery.HandOver:
		if d.Err = ac.d.Consensus.Election.Transfer(ctx, act.To); d.Err == nil {
			ac.d.Log.Info("this witness handed the master role to a hypervisor, because a host can be heard only through shared storage", "to", act.To)
		}
	case recovery.ListVMs:
		ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
		defer cancel()
		inv, err := ac.Inventory(ctx, act.Host)
		d.Inventory, d.Err = &inv, err
	case recovery.SendOrder:
		ctx, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()
		report, err := ac.sendOrder(ctx, m, act)
		d.Report, d.Err = &report, err
	case recovery.FetchDefinition:
		ctx, cancel := context.WithTimeout(ctx, FetchTimeout)
		defer cancel()
		ac.FetchDefinition(ctx, act, &d)
	case recovery.CopyDefinition:
		ctx, cancel := context.WithTimeout(ctx, FetchTimeout)
		defer cancel()
		ac.copyDefinition(ctx, act, &d)
	case recovery.Revise:
		d.Err = ac.revise(ctx, m, act, &d)
	case recovery.DisableAutostart:
		ctx, cancel := context.WithTimeout(ctx, FetchTimeout)
		defer cancel()
		d.Autostart, d.Err = ac.DisableAutostart(ctx, m.Leadership, act)
	case recovery.CheckMigration:
		ac.reconciler.CheckMigrations(ctx, 0, WithIDs(act.VM))
	case recovery.Move:
		ctx, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()
		ac.performMove(ctx, m.Leadership, act, &d)
	case recovery.FinishMigration:
		ctx, cancel := context.WithTimeout(ctx, vms.FinishTimeout+peer.Timeout)
		defer cancel()
		ac.finishMigration(ctx, m.Leadership, act, &d)
	case recovery.ShutDown:
		ctx, cancel := context.WithTimeout(ctx, vms.StopTimeout+peer.Timeout)
		defer cancel()
		ac.performShutDown(ctx, m.Leadership, act, &d)
	case recovery.Stop:
		ctx, cancel := context.WithTimeout(ctx, vms.StopTimeout+peer.Timeout)
		defer cancel()
		ac.performStop(ctx, m.Leadership, act, &d)
	case recovery.Remediate:
		ctx, cancel := context.WithTimeout(ctx, vms.RemediateTimeout)
		defer cancel()
		ac.remediate(ctx, m.Leadership, act, &d)
	case recovery.CheckDisks:
		ctx, cancel := context.WithTimeout(ctx, vms.ExamineTimeout)
		defer cancel()
		ac.CheckReadableDisks(ctx, m.Leadership, act, &d)
	}
	if d.Err != nil && ctx.Err() == nil {
		ac.d.Log.Debug("recovery action failed", "act", act.Key(), "error", d.Err)
	}
	ac.reconciler.queueResult(ctx, m, d)
}

// Inventory asks a host for a fresh inventory.
func (ac *Actions) Inventory(ctx context.Context, host haven.HostID) (haven.Inventory, error) {
	return ac.d.Peers.Inventory.Call(ctx, host, ac.d.Ledger.Generation())
}

// CheckReadableDisks asks a host which disks it can read.
func (ac *Actions) CheckReadableDisks(ctx context.Context, m *consensus.Leadership, act recovery.CheckDisks, d *recovery.Done) {
	q := peer.ExamineRequest{Disks: act.Disks, Term: m.Term}
	answer, err := ac.d.Peers.Examine.Call(ctx, act.Host, q)
	d.Err = err
	d.Readable = answer.Readable
	if answer.Why != "" {
		ac.d.Log.Info("a host cannot read all disks of the VMs that it may have to restart", "host", act.Host, "disks", len(act.Disks), "why", answer.Why)
	}
}
