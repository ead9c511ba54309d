package master

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// ServeConfirmMigration verifies this agent's leadership, and reports whether a migration from or
// to the calling host is still valid.
func (sv *Server) ServeConfirmMigration(ctx context.Context, from haven.HostID, q peer.ConfirmMigrationRequest) (peer.ConfirmAnswer, error) {
	m := sv.d.Consensus.Leading()
	if m == nil {
		return peer.ConfirmAnswer{}, haven.ErrNotMaster
	}
	if err := sv.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return peer.ConfirmAnswer{}, err
	}
	var ans peer.ConfirmAnswer
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		ans.Term = haven.Term{Generation: s.Generation, Term: m.Term.Term}
		ans.Why = vms.MigrationRefusal(s, from, q)
		ans.Valid = ans.Why == ""
	})
	return ans, nil
}

// ServeConfirmOrder verifies this agent's leadership, and reports whether an order is still valid.
func (sv *Server) ServeConfirmOrder(ctx context.Context, from haven.HostID, q peer.ConfirmRequest) (peer.ConfirmAnswer, error) {
	m := sv.d.Consensus.Leading()
	if m == nil {
		return peer.ConfirmAnswer{}, haven.ErrNotMaster
	}
	if err := sv.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return peer.ConfirmAnswer{}, err
	}
	var ans peer.ConfirmAnswer
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		elsewhere := cmp.Or(sv.seenRunning(s, q.VM, from), sv.startedWithoutMaster(s, q.VM))
		ans.Term = haven.Term{Generation: s.Generation, Term: m.Term.Term}
		vm, h := s.VMs[q.VM], s.Hosts[from]
		switch {
		case vm == nil || vm.Phase != ledger.PhaseOrdered || vm.Order.ID != q.Order || vm.Epoch != q.Epoch:
			ans.Why = "this start order is no longer valid"
		case vm.Owner != from || vm.OwnerBoot != q.Boot || vm.Order.TargetState != q.State:
			ans.Why = "the order is for another host, boot or agent state"
		case h == nil || h.HasProof():
			ans.Why = "the host is confirmed off until it reboots"
		case s.Disarm != nil && s.Disarm.Now:
			// A disarm without "now" only prevents new orders.
			ans.Why = "recovery is disarmed by " + s.Disarm.By
		case vm.Revision.BlocksStart():
			ans.Why = "the VM has newer disks than this order names"
		case elsewhere != "":
			ans.Why = fmt.Sprintf("it runs on %s: somebody started it there", elsewhere)
		default:
			ans.Valid = true
		}
	})
	return ans, nil
}

// seenRunning returns a host, other than except, that reports the VM as running, or "".
// None did when the order was committed, but an operator may have started it since. A host that
// has announced that it leaves counts too: its VMs run until it is off.
func (sv *Server) seenRunning(s *ledger.State, id haven.VMID, except haven.HostID) haven.HostID {
	for _, host := range sv.d.Evidence.Reporting(time.Now().Add(-sv.d.Hosts.ConnectedTimeout())) {
		rep := sv.d.Evidence.ReportOf(host)
		if host == except || rep == nil || !s.IsRegisteredAs(host, rep.Boot, rep.State) || s.Hosts[host].HasProof() || s.Hosts[host].HasStaleCopy(id) {
			continue
		}
		if info, _ := rep.LastInventory.Find(id); info.State == haven.VMRunning {
			return host
		}
	}
	return ""
}

// startedWithoutMaster returns a host that has made or announced the deferred start of an unprotected VM, or "". It may
// have done so while there was no master, and the VM's order was waiting to be delivered (P1).
func (sv *Server) startedWithoutMaster(s *ledger.State, id haven.VMID) haven.HostID {
	if vm := s.VMs[id]; vm == nil || !vm.Unprotected {
		return ""
	}
	for _, host := range s.HostIDs() {
		if sv.d.Detector.Known(host, s.Hosts[host]).HasInUnregisteredBoot(id) {
			return host
		}
	}
	return ""
}

// ServeConfirmRemediation verifies this agent's leadership, and reports whether a remediation is
// still valid.
func (sv *Server) ServeConfirmRemediation(ctx context.Context, from haven.HostID, q peer.RemediateRequest) (peer.ConfirmRemediationAnswer, error) {
	m := sv.d.Consensus.Leading()
	if m == nil {
		return peer.ConfirmRemediationAnswer{}, haven.ErrNotMaster
	}
	if err := sv.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return peer.ConfirmRemediationAnswer{}, err
	}
	ans := peer.ConfirmRemediationAnswer{}
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		vm, h := s.VMs[q.VM], s.Hosts[from]
		ownedByCaller := vm != nil && vm.Epoch == q.Epoch && vm.Owner == from && vm.OwnerBoot == q.Boot
		bootIsLive := h != nil && h.Boot == q.Boot && !h.HasProof()
		switch {
		case !ownedByCaller, !bootIsLive:
			ans.Why = "the VM is assigned to another host"
		case s.Disarm != nil:
			ans.Why = "recovery is disarmed by " + s.Disarm.By
		default:
			r, under := vm.CurrentRemediation()
			if ans.Valid = under && r.N == q.N && string(r.Action) == q.Action; !ans.Valid {
				ans.Why = "it is no longer needed"
			}
		}
	})
	return ans, nil
}
