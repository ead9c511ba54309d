package master

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// lookupTimeout bounds the questions of one call of checkWithLookups. A VM about which there is no answer stays in the way.
const lookupTimeout = 500 * time.Millisecond

// checkWithLookups returns why a claim conflicts with what the master knows, or nil. If another VM is in the way, it
// asks the hosts whether that VM has just ended, and also returns their answers.
func (sv *Server) checkWithLookups(ctx context.Context, m *Term, q peer.ClaimRequest) (_ recovery.Lookups, conflict error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	lookups := recovery.Lookups{}
	for {
		var other haven.VMID
		var hosts []haven.HostID
		sv.withRecoveryInput(m, func(s *ledger.State, in recovery.Input, cfg recovery.Config) {
			conflict = conflictOf(s, in, cfg, q, lookups)
			other, hosts = lookups.Next(s, in, conflict)
		})
		if len(hosts) == 0 || ctx.Err() != nil {
			return lookups, conflict
		}
		for i, answer := range sv.lookUp(ctx, other, hosts) {
			lookups.Add(other, hosts[i], answer)
		}
	}
}

// lookUp returns each host's answer about a VM. That of a host that fails to answer is incomplete.
func (sv *Server) lookUp(ctx context.Context, id haven.VMID, hosts []haven.HostID) []haven.Inventory {
	q := peer.LookUpRequest{VM: id, Generation: sv.d.Ledger.Generation()}
	answers := make([]haven.Inventory, len(hosts))
	var calls sync.WaitGroup
	for i, host := range hosts {
		calls.Go(func() {
			if answer, err := sv.d.Peers.LookUp.Call(ctx, host, q); err == nil {
				answers[i] = answer
			}
		})
	}
	calls.Wait()
	return answers
}
