package master

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// performMove has the source of a migration carry it out.
func (ac *Actions) performMove(ctx context.Context, m *consensus.Leadership, act recovery.Move, d *recovery.Done) {
	var boot haven.BootID
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[act.VM]; vm != nil && vm.Moving() != nil && vm.Moving().N == act.N {
			boot = vm.Moving().FromBoot
		}
	})
	if boot == "" {
		d.Err = vms.ErrNotStanding
		return
	}
	q := peer.MigrateRequest{VM: act.VM, Epoch: act.Epoch, N: act.N, Boot: boot, To: act.To, Term: m.Term, Cancel: act.Cancel}
	report, err := ac.d.Peers.Migrate.Call(ctx, act.From, q)
	d.Err = err
	if d.Err == nil {
		d.Migration = &report
		ac.progressMu.Lock()
		ac.progress[act.VM] = report
		ac.progressMu.Unlock()
	}
}

// performLand has the target of a migration do something about what arrived.
func (ac *Actions) performLand(ctx context.Context, m *consensus.Leadership, act recovery.Land, d *recovery.Done) {
	q := peer.LandRequest{VM: act.VM, N: act.N, Boot: act.Boot, Discard: act.Discard, Term: m.Term}
	_, d.Err = ac.d.Peers.FinishMigration.Call(ctx, act.Host, q)
}

// MigrationPercent is how far a migration is, as its source told this master.
func (ac *Actions) MigrationPercent(vm haven.VMID, n int) int {
	ac.progressMu.Lock()
	defer ac.progressMu.Unlock()
	if r := ac.progress[vm]; r.N == n {
		return r.Percent
	}
	return 0
}

// performShutDown has a host's agent ask a guest to shut down.
func (ac *Actions) performShutDown(ctx context.Context, m *consensus.Leadership, act recovery.ShutDown, d *recovery.Done) {
	if d.Err = ac.d.Consensus.VerifyLeadership(ctx, m); d.Err != nil {
		return
	}
	q := peer.ShutDownRequest{VM: act.VM, Epoch: act.Epoch, Boot: act.Boot, Force: act.Force, Term: m.Term}
	ans, err := ac.d.Peers.ShutDown.Call(ctx, act.Host, q)
	d.Err = err
	d.Gone, d.Detail = ans.Gone, ans.Detail
}

// performStop asks a host to stop a VM.
func (ac *Actions) performStop(ctx context.Context, m *consensus.Leadership, act recovery.Stop, d *recovery.Done) {
	if err := ac.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		d.Err = fmt.Errorf("stop VM %s: %w", act.VM, err)
		return
	}
	stands := false
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		vm, h := s.VMs[act.VM], s.Hosts[act.Host]
		if vm == nil || h == nil || s.Disarm != nil {
			return
		}
		in := s.Incidents[h.Incident]
		stands = vm.Phase == ledger.PhaseOwned && vm.Epoch == act.Epoch && vm.Owner == act.Host && h.Boot == act.Boot &&
			in != nil && in.Response == recovery.ResponseStorageLost
	})
	if !stands {
		d.Err = errors.New("the ledger does not ask for it any more")
		return
	}
	q := peer.StopRequest{VM: act.VM, Epoch: act.Epoch, Boot: act.Boot, Term: m.Term}
	ans, err := ac.d.Peers.Stop.Call(ctx, act.Host, q)
	d.Err = err
	d.Gone, d.Detail = ans.Gone, ans.Detail
}

// performTreat asks a host to treat a VM.
func (ac *Actions) performTreat(ctx context.Context, m *consensus.Leadership, act recovery.Treat, d *recovery.Done) {
	q := peer.TreatRequest{VM: act.VM, Epoch: act.Epoch, Boot: act.Boot, N: act.N, Do: string(act.Do), Term: m.Term}
	ans, err := ac.d.Peers.Remediate.Call(ctx, act.Host, q)
	d.Err = err
	if e, said := errors.AsType[*client.Error](d.Err); said {
		d.Refused = e.Status == http.StatusConflict
	}
	d.Gone, d.Detail = ans.Gone, ans.Detail
}
