package election

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

// Place holds the properties of a host that affect the choice of voters.
type Place struct {
	Zone    string // failure domain; if empty, the host is its own
	Witness bool   // the host only votes and observes, and runs no VMs
	// PlannedOff is set if the host has shut down in order or is in maintenance, so that its absence is no failure.
	PlannedOff bool
}

// voterScore rates a set of voters. Lower is better.
type voterScore struct {
	hypervisors int // voters that are not witnesses
	zoneExcess  int // voters that the largest zone must lose to no longer hold a majority
	largestZone int // voters in the largest zone
}

func (a voterScore) compare(b voterScore) int {
	return cmp.Or(cmp.Compare(a.hypervisors, b.hypervisors), cmp.Compare(a.zoneExcess, b.zoneExcess), cmp.Compare(a.largestZone, b.largestZone))
}

// justifiesSwap reports whether a is enough of an improvement over b to replace a
// healthy voter. A smaller largestZone alone is not.
func (a voterScore) justifiesSwap(b voterScore) bool {
	return cmp.Or(cmp.Compare(a.hypervisors, b.hypervisors), cmp.Compare(a.zoneExcess, b.zoneExcess)) < 0
}

// zone returns a key for the host's failure domain.
func (m *voterMap) zone(host haven.HostID) string {
	if z := m.health.Places[host].Zone; z != "" {
		return "zone " + z
	}
	return "host " + string(host)
}

// score rates a set of voters.
func (m *voterMap) score(set []Server) voterScore {
	var s voterScore
	zones := map[string]int{}
	for _, v := range set {
		host := v.ID.Host()
		if !m.health.Places[host].Witness {
			s.hypervisors++
		}
		zones[m.zone(host)]++
		s.largestZone = max(s.largestZone, zones[m.zone(host)])
	}
	if len(set) > 1 {
		s.zoneExcess = max(0, s.largestZone-len(set)/2)
	}
	return s
}

// without returns a copy of set without the given server.
func without(set []Server, id ServerID) []Server {
	return slices.DeleteFunc(slices.Clone(set), func(s Server) bool { return s.ID == id })
}

// compareCandidates orders candidates: witnesses first, then hosts in zones with the fewest
// live voters, then those that have been alive the longest.
func (m *voterMap) compareCandidates(a, b Server) int {
	ha, hb := a.ID.Host(), b.ID.Host()
	return cmp.Or(
		m.witnessFirst(ha, hb), cmp.Compare(m.liveVotersByZone[m.zone(ha)], m.liveVotersByZone[m.zone(hb)]),
		m.health.Hosts[ha].Since.Compare(m.health.Hosts[hb].Since), cmp.Compare(a.ID, b.ID))
}

func (m *voterMap) witnessFirst(a, b haven.HostID) int {
	wa, wb := m.health.Places[a].Witness, m.health.Places[b].Witness
	switch {
	case wa == wb:
		return 0
	case wa:
		return -1
	}
	return 1
}

// countVotes counts the living voters of each zone.
func (m *voterMap) countVotes() {
	m.liveVotersByZone = map[string]int{}
	for _, v := range m.voters {
		if !slices.ContainsFunc(m.dead, func(d Server) bool { return d.ID == v.ID }) {
			m.liveVotersByZone[m.zone(v.ID.Host())]++
		}
	}
}

// leastUseful returns the voter, other than the leader, whose removal leaves the best
// score. On a tie it returns the last by name.
func (m *voterMap) leastUseful(set []Server) (Server, bool) {
	var worst Server
	for _, v := range set {
		if v.ID == m.config.Self {
			continue
		}
		by := -1
		if worst.ID != "" {
			by = cmp.Or(m.score(without(set, v.ID)).compare(m.score(without(set, worst.ID))), cmp.Compare(worst.ID, v.ID))
		}
		if by < 0 {
			worst = v
		}
	}
	return worst, worst.ID != ""
}

// improves reports whether s should replace a healthy voter: either s is a witness and
// that voter is not, or the swap helps to end one zone's majority. The leader and s must
// both have been stable for ImproveAfter, so that a flapping host causes no churn.
func (m *voterMap) improves(s Server) bool {
	since := later(m.health.Hosts[s.ID.Host()].Since, m.health.LeaderSince)
	if len(m.dead) > 0 || len(m.voters) != m.target || since.IsZero() || m.now.Sub(since) < m.policy.ImproveAfter {
		return false
	}
	more := append(slices.Clone(m.voters), s)
	leaves, ok := m.leastUseful(more)
	if !ok || leaves.ID == s.ID {
		return false
	}
	was, then := m.score(m.voters), m.score(without(more, leaves.ID))
	if then.hypervisors == was.hypervisors && m.candidatesOutside(s) < was.zoneExcess {
		return false // There are too few candidates in other zones to end the majority.
	}
	return then.justifiesSwap(was)
}

// candidatesOutside counts the candidates, including the given one, that are outside
// the zone that holds a majority.
func (m *voterMap) candidatesOutside(candidate Server) int {
	n := 0
	for _, s := range append(without(m.candidates, candidate.ID), candidate) {
		if 2*m.liveVotersByZone[m.zone(s.ID.Host())] <= len(m.voters) {
			n++
		}
	}
	return n
}

// improve adds, as a non-voter, a host that should replace a healthy voter.
func (m *voterMap) improve() (Change, bool) {
	if len(m.nonvoters) > 0 {
		return Change{}, false
	}
	for _, s := range m.candidates {
		if m.improves(s) {
			return Change{Kind: AddNonvoter, Server: s, Reason: "it is a witness, or one zone holds a majority without it"}, true
		}
	}
	return Change{}, false
}

// readdress updates the address of a server whose host has returned with the same
// server ID but a different address.
func (m *voterMap) readdress() (Change, bool) {
	for _, s := range m.config.Servers {
		hh := m.health.Hosts[s.ID.Host()]
		if hh.Server == s.ID && !hh.Since.IsZero() && hh.Address != "" && hh.Address != s.Address {
			was := s.Address
			s.Address = hh.Address
			return Change{Kind: SetAddress, Server: s, Reason: "it moved from " + was}, true
		}
	}
	return Change{}, false
}
