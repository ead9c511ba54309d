package master

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// performShutDown asks a host to shut a guest down.
func (ac *Actions) performShutDown(ctx context.Context, m *consensus.Leadership, act recovery.ShutDown, d *recovery.Done) {
	if d.Err = ac.d.Consensus.VerifyLeadership(ctx, m); d.Err != nil {
		return
	}
	q := peer.ShutDownRequest{VM: act.VM, Epoch: act.Epoch, Boot: act.Boot, Force: act.Force, Resume: act.Resume, Term: m.Term}
	ans, err := ac.d.Peers.ShutDown.Call(ctx, act.Host, q)
	d.Err = err
	d.Gone, d.Detail = ans.Gone, ans.Detail
}

// performStop asks a host that lost its storage to stop a VM, if the ledger still calls for that.
func (ac *Actions) performStop(ctx context.Context, m *consensus.Leadership, act recovery.Stop, d *recovery.Done) {
	if err := ac.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		d.Err = fmt.Errorf("stop VM %s: %w", act.VM, err)
		return
	}
	valid := false
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { valid = stopWanted(s, act) })
	if !valid {
		d.Err = errors.New("it is no longer needed")
		return
	}
	q := peer.StopRequest{VM: act.VM, Epoch: act.Epoch, Boot: act.Boot, Term: m.Term}
	ans, err := ac.d.Peers.Stop.Call(ctx, act.Host, q)
	d.Err = err
	d.Gone, d.Detail = ans.Gone, ans.Detail
}

// stopWanted reports whether the ledger still calls for stopping a VM on a host that lost its storage.
func stopWanted(s *ledger.State, act recovery.Stop) bool {
	vm, h := s.VMs[act.VM], s.Hosts[act.Host]
	switch {
	case vm == nil, h == nil, s.Disarm != nil:
		return false
	case vm.Phase != ledger.PhaseOwned, vm.Epoch != act.Epoch, vm.Owner != act.Host: // The VM's assignment has changed.
		return false
	case h.Boot != act.Boot: // The host has rebooted.
		return false
	default:
		in := s.Incidents[h.Incident]
		return in != nil && in.Response == recovery.ResponseStorageLost
	}
}

// remediate asks a host to resume, reset or stop a VM.
func (ac *Actions) remediate(ctx context.Context, m *consensus.Leadership, act recovery.Remediate, d *recovery.Done) {
	q := peer.RemediateRequest{VM: act.VM, Epoch: act.Epoch, Boot: act.Boot, N: act.N, Action: string(act.Action), Term: m.Term}
	ans, err := ac.d.Peers.Remediate.Call(ctx, act.Host, q)
	d.Err = err
	if e, ok := errors.AsType[*client.Error](d.Err); ok {
		d.Refused = e.Status == http.StatusConflict
	}
	d.Gone, d.Detail = ans.Gone, ans.Detail
}
