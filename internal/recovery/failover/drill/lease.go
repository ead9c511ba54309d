package drill

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// countDownLease adds the state of the host's storage lease to its view. None of the host's addresses answers.
func (p *simulation) countDownLease(after time.Duration, v *recovery.HostView) {
	if p.s.LeaseDeadline == 0 {
		return
	}
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[p.s.Host]
		v.Lease = recovery.LeaseView{
			Serial: h.Lease.Held.Serial, SilentAt: p.s.Now.Add(after),
			Count: fencing.TimeCount{Boot: h.Boot, State: fencing.TimeWaiting, Why: "waiting for its storage lease"},
		}
		if after >= p.s.LeaseDeadline {
			v.Lease.Count.State = fencing.TimeProved
			v.Lease.Count.Why = fmt.Sprintf("its storage lease of %s has expired", plain.Duration(h.Lease.Held.Term))
		}
	})
}

// endSessions simulates the lock release that follows the revocation of the host's storage lease.
func (p *simulation) endSessions(after time.Duration, revoked ledger.RevokeLease) {
	ends := after + recovery.EndSessionsTakes
	p.schedule(ends, func() {
		for _, c := range revoked.Clients {
			entry := ledger.Entry{At: p.s.Now.Add(ends), Term: p.s.Term, By: p.s.Self, What: "its NFS sessions on " + c.Server + " have ended"}
			p.released = append(p.released, ledger.NoteIncident{ID: revoked.ID, ReleasedNFSClient: c, Entry: entry})
		}
	})
}
