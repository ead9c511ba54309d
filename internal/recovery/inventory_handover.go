package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// HandOver transfers the master role to another host. It does not bypass the election: the
// target must be a voter with an up-to-date log, and needs a majority.
type HandOver struct{ To haven.HostID }

// Key is constant, so only one hand-over runs at a time.
func (a HandOver) Key() string { return "hand-over" }

// handOverEvery is the interval between hand-over attempts. Each attempt picks the next host,
// because not every host is a voter.
const handOverEvery = 5 * time.Second

// handOver passes the master role from a witness to a hypervisor. Only a master that can read a
// store learns from an isolated host's heartbeats which VMs it has, and which it has stopped.
func (ic *inventoryCache) handOver(s *ledger.State) {
	if !ic.isWitness(s) {
		return
	}
	if left := handOverEvery - ic.now.Sub(ic.lastHandOver); !ic.lastHandOver.IsZero() && left > 0 {
		ic.wake(left)
		return
	}
	able := slices.DeleteFunc(slices.Clone(ic.hostIDs), func(id haven.HostID) bool {
		h, view := s.Hosts[id], ic.in.Hosts[id]
		return h.Role == haven.RoleWitness || !view.Connected || view.Verdict != haven.VerdictHealthy
	})
	if len(able) == 0 {
		return
	}
	to := able[ic.handOvers%len(able)]
	if ic.begin(HandOver{To: to}) {
		ic.handOvers, ic.lastHandOver = ic.handOvers+1, ic.now
	}
}

// isWitness reports whether this master is a witness, which reads no store.
func (ic *inventoryCache) isWitness(s *ledger.State) bool {
	self := s.Hosts[ic.in.Self]
	return self != nil && self.Role == haven.RoleWitness
}

// handOverDone handles the result of a hand-over. If the host has no vote, the next one is tried at
// once, until all have been tried.
func (ic *inventoryCache) handOverDone(d Done) {
	if d.Err != nil && ic.handOvers%len(ic.hostIDs) != 0 {
		ic.lastHandOver = time.Time{}
	}
}
