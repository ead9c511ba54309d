package master

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// ServeOwners verifies this agent's leadership, and tells a host to whom some VMs belong.
func (sv *Server) ServeOwners(ctx context.Context, _ haven.HostID, q peer.OwnersRequest) (peer.Owners, error) {
	m := sv.d.Consensus.Leading()
	if m == nil {
		return peer.Owners{}, haven.ErrNotMaster
	}
	if sv.d.Ledger.Level() < ledger.RecordedLevel { // An unprotected VM would pass for a deleted one.
		return peer.Owners{}, fmt.Errorf("the upgrade is not complete: %w", haven.ErrUnavailable)
	}
	if err := sv.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return peer.Owners{}, err
	}
	answer := peer.Owners{Hosts: map[haven.VMID]haven.HostID{}}
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range q.VMs {
			if vm := s.RecordOf(id); vm != nil {
				answer.Hosts[id] = vm.Owner
			}
		}
	})
	return answer, nil
}
