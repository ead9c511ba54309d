package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Reach is the set of hosts that an agent reaches. It is stored as gossip's member list plus
// exceptions, so its cost on a non-voter does not grow with the cluster.
type Reach struct {
	live   []haven.HostID // sorted; for reading only
	except map[haven.HostID]bool
	count  int
}

// Has reports whether a host is in the set.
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

// Reach returns the hosts that this agent reaches, and the total. Hosts that are proved dead or have
// never started count for neither. A host is reached if its agent reports, is alive in gossip, or it answered a probe from
// here: any answering process shows that the local network works.
func (sc *SelfCheck) Reach() (reached Reach, hosts int) {
	now := time.Now()
	reached.except = map[haven.HostID]bool{}
	// An established master ignores gossip. Every host reports to it, so a host that has stopped reporting is
	// not reached, even if gossip still lists it as alive.
	if since, master := sc.d.Consensus.TimeAsMaster(); !master || since <= 2*sc.d.Config.Current().Detection.SuspectAfter {
		reached.live = sc.d.Consensus.Gossip.Live()
		reached.count = len(reached.live)
	}
	reached.add(sc.d.Host)
	reached.add(sc.d.Evidence.Connected(now.Add(-2 * sc.d.Config.Current().Detection.SuspectAfter))...)
	// An answer as old as Detection.Silence could predate the failure that also silenced the suspect.
	// Half of that time covers two rounds of probes.
	reached.add(sc.d.Evidence.HostsThatAnswered(sc.d.Host, sc.d.Clock.At(now)-sc.d.Config.Current().Detection.Silence/2)...)
	hosts = len(sc.d.Hosts.All())
	if id := sc.d.Hosts.Unstarted(); id != "" && !reached.Has(id) {
		hosts--
	}
	sc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			if _, configured := sc.d.Config.Current().Hosts[id]; configured && h.ConfirmedOff() {
				reached.remove(id)
				hosts--
			}
		}
	})
	return reached, hosts
}

// majority reports whether this agent reaches more than half of the hosts. If it reaches exactly half, it
// must also reach most of the voters, which only one side of a partition can. With two hosts, the shared
// store's vote breaks the tie, unless the other host is the leader by that vote.
func (sc *SelfCheck) majority() haven.Tri {
	reached, hosts := sc.Reach()
	if 2*reached.count != hosts {
		return haven.TriOf(2*reached.count > hosts)
	}
	// A leader's lease shows that the store still votes, even if its latest operation failed.
	store := sc.d.Consensus.Election.Store()
	if votes := store.Usable || (store.ID != "" && sc.d.Consensus.Election.IsLeader()); hosts == 2 && votes && !store.OtherLeads {
		return haven.Yes
	}
	voters := sc.d.Consensus.KnownVoters()
	lost := slices.DeleteFunc(slices.Clone(voters), reached.Has)
	return haven.TriOf(2*len(lost) < len(voters))
}
