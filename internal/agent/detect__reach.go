package agent

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// side is a set of hosts that an agent reaches. It is gossip's list with what is known
// better, so that it costs an agent without a vote the same in a cluster of any size.
type side struct {
	live   []haven.HostID // sorted; for reading only
	except map[haven.HostID]bool
	count  int
}

func (s *side) has(host haven.HostID) bool {
	in, known := s.except[host]
	if !known {
		_, in = slices.BinarySearch(s.live, host)
	}
	return in
}

func (s *side) add(hosts ...haven.HostID) {
	for _, host := range hosts {
		if !s.has(host) {
			s.except[host] = true
			s.count++
		}
	}
}

func (s *side) remove(host haven.HostID) {
	if s.has(host) {
		s.except[host] = false
		s.count--
	}
}

// reach is whom this agent reaches, and of how many hosts. Those that are proved
// dead are on nobody's side. A host is reached when its agent reports or is
// alive in gossip, or when it answered a probe from here: for the trust in one's
// own network it is enough that some process on the host answers.
func (a *Agent) reach() (reached side, hosts int) {
	now := time.Now()
	reached.except = map[haven.HostID]bool{}
	// A master gets reports; a member that gossip still holds for alive, and
	// that stopped reporting, is not reached.
	if since, master := a.masterFor(); !master || since <= 2*a.cfg.Detection.SuspectAfter {
		reached.live = a.cluster.Live()
		reached.count = len(reached.live)
	}
	reached.add(a.d.Host)
	reached.add(a.ev.connected(now.Add(-2 * a.cfg.Detection.SuspectAfter))...)
	// An answer as old as the silence that condemns a suspect would vouch for a network
	// that broke with it. Half of that holds two rounds of probes.
	reached.add(a.ev.answered(a.d.Host, a.clock.at(now)-a.cfg.Detection.Silence/2)...)
	hosts = len(a.hostIDs())
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			if _, configured := a.cfg.Hosts[id]; configured && h.Over() {
				reached.remove(id)
				hosts--
			}
		}
	})
	return reached, hosts
}

// majority says whether this agent reaches more than half of the hosts, or one half and
// most of the voters: no other half has those.
func (a *Agent) majority() haven.Tri {
	reached, hosts := a.reach()
	if 2*reached.count != hosts {
		return haven.TriOf(2*reached.count > hosts)
	}
	voters := a.voters()
	lost := slices.DeleteFunc(slices.Clone(voters), reached.has)
	return haven.TriOf(2*len(lost) < len(voters))
}
