package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Reach is a set of hosts that an agent reaches. It is gossip's list with what is known
// better, so that it costs an agent without a vote the same in a cluster of any size.
type Reach struct {
	live   []haven.HostID // sorted; for reading only
	except map[haven.HostID]bool
	count  int
}

func (s *Reach) Has(host haven.HostID) bool {
	in, known := s.except[host]
	if !known {
		_, in = slices.BinarySearch(s.live, host)
	}
	return in
}

func (s *Reach) add(hosts ...haven.HostID) {
	for _, host := range hosts {
		if !s.Has(host) {
			s.except[host] = true
			s.count++
		}
	}
}

func (s *Reach) remove(host haven.HostID) {
	if s.Has(host) {
		s.except[host] = false
		s.count--
	}
}

// Reach is whom this agent reaches, and of how many hosts. Those that are proved
// dead are on nobody's side. A host is reached when its agent reports or is
// alive in gossip, or when it answered a probe from here: for the trust in one's
// own network it is enough that some process on the host answers.
func (sc *SelfCheck) Reach() (reached Reach, hosts int) {
	now := time.Now()
	reached.except = map[haven.HostID]bool{}
	// A master gets reports; a member that gossip still holds for alive, and
	// that stopped reporting, is not reached.
	if since, master := sc.d.Consensus.MasterFor(); !master || since <= 2*sc.d.Config.Detection.SuspectAfter {
		reached.live = sc.d.Consensus.Gossip.Live()
		reached.count = len(reached.live)
	}
	reached.add(sc.d.Host)
	reached.add(sc.d.Evidence.Connected(now.Add(-2 * sc.d.Config.Detection.SuspectAfter))...)
	// An answer as old as the silence that condemns a suspect would vouch for a network
	// that broke with it. Half of that holds two rounds of probes.
	reached.add(sc.d.Evidence.Answered(sc.d.Host, sc.d.Clock.At(now)-sc.d.Config.Detection.Silence/2)...)
	hosts = len(sc.d.Hosts.All())
	sc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			if _, configured := sc.d.Config.Hosts[id]; configured && h.Over() {
				reached.remove(id)
				hosts--
			}
		}
	})
	return reached, hosts
}

// majority says whether this agent reaches more than half of the hosts, or one half and
// most of the voters: no other half has those.
func (sc *SelfCheck) majority() haven.Tri {
	reached, hosts := sc.Reach()
	if 2*reached.count != hosts {
		return haven.TriOf(2*reached.count > hosts)
	}
	voters := sc.d.Consensus.KnownVoters()
	lost := slices.DeleteFunc(slices.Clone(voters), reached.Has)
	return haven.TriOf(2*len(lost) < len(voters))
}
