package election

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// VoterPolicy configures how the leader chooses voters. The comments give the defaults.
type VoterPolicy struct {
	Max    int           // maximum number of voters, odd: 5
	Stable time.Duration // how long a host must have been alive to be added: 10 s
	// DeadAfter is how long a voter may fail to answer the leader before it is
	// replaced: 5 s. A short stall must not cause a change of voters.
	DeadAfter time.Duration
	// StuckAfter is how long a voter may answer without accepting new entries, as
	// with a hanging disk, before it also counts as dead: 30 s.
	StuckAfter time.Duration
	// StageFor is how long a non-voter may take to catch up before another host is
	// tried: 5 min.
	StageFor time.Duration
	// ShrinkAfter is how long a leader must have led before it removes a live voter
	// to make the number odd, and how long two voters must have been off for planned
	// work before they are removed without replacement: 30 s.
	ShrinkAfter time.Duration
	// KeepDeadFor is how long two voters must have failed before they are removed
	// without replacement: 30 min, and at least ShrinkAfter. It outlasts a UPS, so that
	// any majority of the hosts can elect a leader after an outage that hit them in turn.
	KeepDeadFor time.Duration
	// ImproveAfter is how long a leader must have led, and a host must have been
	// alive, before that host replaces a healthy voter: 5 min.
	ImproveAfter time.Duration
}

// DefaultVoterPolicy returns the defaults documented in VoterPolicy.
func DefaultVoterPolicy() VoterPolicy {
	return VoterPolicy{
		Max: MaxVoters, Stable: 10 * time.Second, DeadAfter: 5 * time.Second,
		StuckAfter: 30 * time.Second, StageFor: 5 * time.Minute, ShrinkAfter: 30 * time.Second,
		KeepDeadFor: 30 * time.Minute, ImproveAfter: 5 * time.Minute,
	}
}

// VoterConfig is the leader's view of the Raft configuration.
type VoterConfig struct {
	Self    ServerID // the leader
	Index   uint64   // log index of the configuration, to detect a concurrent change
	Settled bool     // the configuration is committed
	Servers []Server
}

// HostHealth is what gossip and reports say about a host.
type HostHealth struct {
	Server  ServerID // its Raft server now; empty when not known
	Address string   // of that server, ip:port
	// Since is the start of the period in which this leader has continuously seen the
	// host alive with this server ID. It is zero if the host is not alive.
	Since time.Time
}

// ServerContact is what the leader knows of a member through Raft.
type ServerContact struct {
	At       time.Time // when the newest acknowledged request was sent
	CaughtUp time.Time // when the server last had all committed entries
}

// Health is what the leader knows about hosts and members.
type Health struct {
	LeaderSince time.Time
	Configured  []haven.HostID
	Places      map[haven.HostID]Place // a missing host has the zero Place
	Hosts       map[haven.HostID]HostHealth
	Contacts    map[ServerID]ServerContact
	// MemberSince holds when this leader first saw each server in its configuration.
	MemberSince map[ServerID]time.Time
	// Leaving is a configured host that is about to be removed, if any.
	Leaving haven.HostID
	Store   StoreHealth
}

// staying returns the configured hosts that are not leaving.
func (h Health) staying() []haven.HostID {
	if h.Leaving == "" {
		return h.Configured
	}
	return slices.DeleteFunc(slices.Clone(h.Configured), func(id haven.HostID) bool { return id == h.Leaving })
}

// ChangeKind is a kind of change of the configuration.
type ChangeKind string

// The kinds of change.
const (
	AddNonvoter ChangeKind = "add-nonvoter" // send it the log, so that it can vote soon
	AddVoter    ChangeKind = "add-voter"
	RemoveVoter ChangeKind = "remove" // voter or not
	SetAddress  ChangeKind = "set-address"
)

// Change is one change of the configuration.
type Change struct {
	Kind   ChangeKind
	Server Server
	Reason string
}

// PlanVoters returns the next change to the Raft configuration, if one is needed.
// It is pure, and the leader makes one change at a time. The rules are:
//
//   - A voter is removed only if a majority of the others has responded recently.
//   - A server is removed first if its host has returned with a new disk or is no
//     longer configured.
//   - A dead voter is replaced if a live host is available. The replacement catches
//     up and becomes a voter first, so the dead voter still counts if it returns
//     meanwhile. Without a replacement a single dead voter stays, because removing
//     it gains nothing. Two long-dead voters are removed if three are healthy,
//     because those can then survive another failure.
//   - In a healthy cluster the number of voters is odd and at most Max. It grows to
//     an even number only temporarily, and is Max+1 while a voter is replaced.
//   - A host that is leaving counts as not configured. If it is the leader, it keeps
//     the other voters, and promotes a successor if there are none.
//   - Witnesses are preferred, then hosts in zones with few voters. A healthy voter
//     is replaced only by a witness, or to end a zone's majority.
//   - Two hosts both vote, with a store as the third voter, until a third host has a vote.
func PlanVoters(now time.Time, p VoterPolicy, c VoterConfig, h Health) (Change, bool) {
	if !c.Settled {
		return Change{}, false
	}
	m := newVoterMap(now, p, c, h)
	for _, decide := range []func() (Change, bool){m.dropStore, m.dropObsolete, m.readdress, m.addStore, m.dropNonvoter, m.dropVoter, m.promote, m.addNonvoter, m.shrink, m.improve} {
		if change, ok := decide(); ok {
			return change, true
		}
	}
	return Change{}, false
}

// voterMap groups servers and hosts by their state, for one call of PlanVoters.
type voterMap struct {
	now           time.Time
	policy        VoterPolicy
	config        VoterConfig
	health        Health
	store         Server // the store's vote, with an empty ID if there is none; not part of the lists below
	voters        []Server
	dead          []Server // voters; longest dead first
	nonvoters     []Server // non-voters
	candidates    []Server // healthy hosts that are not in the configuration; best first
	target        int      // number of voters to reach
	leaderLeaving bool     // the leader is Health.Leaving
	// liveVotersByZone counts the living voters of each zone.
	liveVotersByZone map[string]int
}

func newVoterMap(now time.Time, p VoterPolicy, c VoterConfig, h Health) *voterMap {
	h.Configured = h.staying()
	store, _ := findStore(c.Servers)
	c.Servers = without(c.Servers, store.ID)
	m := &voterMap{now: now, policy: p, config: c, health: h, store: store, target: oddFloor(min(p.Max, max(1, len(h.Configured))))}
	if m.usesStore() {
		m.target = 2
	}
	m.leaderLeaving = h.Leaving != "" && h.Leaving == c.Self.Host()
	taken := map[haven.HostID]bool{}
	for _, s := range c.Servers {
		taken[s.ID.Host()] = true
		switch {
		case !s.Voter:
			m.nonvoters = append(m.nonvoters, s)
			continue
		case !m.alive(s):
			m.dead = append(m.dead, s)
		}
		m.voters = append(m.voters, s)
	}
	byContact := func(a, b Server) int {
		return cmp.Or(m.lastContact(a).Compare(m.lastContact(b)), cmp.Compare(a.ID, b.ID))
	}
	slices.SortFunc(m.dead, byContact)
	m.countVotes()
	for _, host := range h.Configured {
		if hh := h.Hosts[host]; !taken[host] && m.healthy(host) {
			m.candidates = append(m.candidates, Server{ID: hh.Server, Address: hh.Address})
		}
	}
	slices.SortFunc(m.candidates, m.compareCandidates)
	return m
}

// healthy reports whether a host may be added to the configuration.
func (m *voterMap) healthy(host haven.HostID) bool {
	hh := m.health.Hosts[host]
	return hh.Server != "" && hh.Server.Host() == host && hh.Address != "" &&
		!hh.Since.IsZero() && m.now.Sub(hh.Since) >= m.policy.Stable
}

// observedSince returns when this leader began to observe a member. The member's timeouts
// start no earlier than that.
func (m *voterMap) observedSince(s Server) time.Time {
	return later(m.health.LeaderSince, m.health.MemberSince[s.ID])
}

// lastContact returns when a member last responded.
func (m *voterMap) lastContact(s Server) time.Time {
	return later(m.health.Contacts[s.ID].At, m.observedSince(s))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (m *voterMap) alive(s Server) bool {
	if s.ID == m.config.Self {
		return true
	}
	timeout := m.policy.StuckAfter
	if !s.Voter {
		timeout = m.policy.StageFor
	}
	return m.now.Sub(m.lastContact(s)) <= m.policy.DeadAfter && m.now.Sub(m.caughtUp(s)) <= timeout
}

// caughtUp returns when a member last had all committed entries. A member whose disk
// hangs still responds, but falls behind.
func (m *voterMap) caughtUp(s Server) time.Time {
	return later(m.health.Contacts[s.ID].CaughtUp, m.observedSince(s))
}

// obsolete reports whether, and why, a server no longer belongs to a configured host.
func (m *voterMap) obsolete(s Server) (string, bool) {
	if s.ID == m.config.Self {
		return "", false
	}
	host := s.ID.Host()
	if !slices.Contains(m.health.Configured, host) {
		return fmt.Sprintf("host %s is not configured", host), true
	}
	if hh := m.health.Hosts[host]; hh.Server != "" && hh.Server != s.ID {
		return fmt.Sprintf("host %s came back with a different disk, as %s", host, hh.Server), true
	}
	return "", false
}

// freshContact is the maximum age of a voter's last response for it to count towards
// the majority in a change. It is shorter than DeadAfter, because a voter that has
// just stopped responding is not yet considered dead but cannot be relied on.
const freshContact = 2 * time.Second

// safeWithout reports whether a majority of the voters other than s has responded
// within freshContact.
func (m *voterMap) safeWithout(s Server) bool {
	left, responding := 0, 0
	for _, v := range m.allVoters() {
		if v.ID == s.ID {
			continue
		}
		left++
		if v.ID == m.config.Self || m.now.Sub(m.health.Contacts[v.ID].At) <= freshContact {
			responding++
		}
	}
	return left > 0 && responding >= left/2+1
}

func (m *voterMap) remove(s Server, reason string) (Change, bool) {
	if s.Voter && (s.ID == m.config.Self || !m.safeWithout(s)) {
		return Change{}, false
	}
	return Change{Kind: RemoveVoter, Server: s, Reason: reason}, true
}

func (m *voterMap) dropObsolete() (Change, bool) {
	for _, s := range m.config.Servers {
		if why, ok := m.obsolete(s); ok {
			if change, ok := m.remove(s, why); ok {
				return change, true
			}
		}
	}
	return Change{}, false
}

// needsVoter reports whether another voter is wanted, given the number of candidates.
func (m *voterMap) needsVoter(candidates int) bool { return len(m.dead) > 0 || m.mayGrow(candidates) }

func (m *voterMap) dropNonvoter() (Change, bool) {
	for i, s := range m.nonvoters {
		switch {
		case !m.alive(s):
			return m.remove(s, "it stopped responding, or took too long to catch up")
		case i > 0 || (!m.needsVoter(1+len(m.candidates)) && !m.improves(s)):
			return m.remove(s, "no further voter is needed")
		}
	}
	return Change{}, false
}

// caughtUpNonvoter returns a non-voter that has caught up with the log, if any.
func (m *voterMap) caughtUpNonvoter() (Server, bool) {
	for _, s := range m.nonvoters {
		caughtUp := m.health.Contacts[s.ID].CaughtUp
		if m.alive(s) && m.healthy(s.ID.Host()) && m.now.Sub(caughtUp) <= m.policy.DeadAfter {
			return s, true
		}
	}
	return Server{}, false
}

// dropVoter removes a dead voter if the number of voters is even or above the target,
// as it is once a replacement votes, or if two dead voters should both be removed.
func (m *voterMap) dropVoter() (Change, bool) {
	n := len(m.voters)
	if len(m.dead) > 0 && m.store.ID == "" && (n%2 == 0 || n > m.target || m.shouldDropTwoDead()) {
		s := m.dead[0]
		silent := m.now.Sub(m.lastContact(s)).Round(time.Second)
		return m.remove(s, fmt.Sprintf("unreachable or stuck, last contact %s ago", silent))
	}
	return Change{}, false
}

// shouldDropTwoDead reports whether two dead voters should be removed without replacement.
// Five voters with two dead survive no further failure, whereas three live voters survive one.
// But if those three go down too, two of them must return, whichever other hosts are up.
func (m *voterMap) shouldDropTwoDead() bool {
	for _, s := range m.dead[:min(2, len(m.dead))] {
		if m.now.Sub(m.caughtUp(s)) < m.keepVoteFor(s) {
			return false
		}
	}
	healthy := 0
	for _, s := range m.voters {
		// Do not count a voter that has just stopped responding or fallen behind.
		if s.ID == m.config.Self || m.now.Sub(m.health.Contacts[s.ID].CaughtUp) <= freshContact {
			healthy++
		}
	}
	return len(m.dead) >= 2 && healthy >= 3 && len(m.candidates)+len(m.nonvoters) == 0
}

// keepVoteFor returns how long a dead voter stays if no host can replace it. A failure may be the
// start of an outage of the whole site. During planned work, another failure is the greater risk.
func (m *voterMap) keepVoteFor(s Server) time.Duration {
	if m.health.Places[s.ID.Host()].PlannedOff {
		return m.policy.ShrinkAfter
	}
	return max(m.policy.KeepDeadFor, m.policy.ShrinkAfter)
}

// mayGrow reports whether a voter may be added, given the number of candidates.
func (m *voterMap) mayGrow(candidates int) bool {
	n := len(m.voters)
	switch {
	case m.leaderLeaving && n == 1: // The only voter needs a successor.
		return true
	case len(m.dead) > 0 && n <= m.target: // A dead voter's successor votes before it is removed.
		return true
	case n >= m.target:
		return false
	case m.usesStore(): // The store makes the number odd.
		return true
	default: // The number must become odd, now or with a second candidate.
		return n%2 == 0 || candidates >= 2
	}
}

// safeWith reports whether a majority of the voters, with s added, has responded within
// freshContact.
func (m *voterMap) safeWith(s Server) bool {
	responding := 0
	for _, v := range append(m.allVoters(), s) {
		if v.ID == m.config.Self || m.now.Sub(m.health.Contacts[v.ID].At) <= freshContact {
			responding++
		}
	}
	return responding >= (len(m.allVoters())+1)/2+1
}

func (m *voterMap) promote() (Change, bool) {
	s, ok := m.caughtUpNonvoter()
	if !ok || !m.safeWith(s) || (!m.mayGrow(1+len(m.candidates)) && !m.improves(s)) {
		return Change{}, false
	}
	s.Voter = true
	return Change{Kind: AddVoter, Server: s, Reason: "it has caught up with the log"}, true
}

func (m *voterMap) addNonvoter() (Change, bool) {
	if len(m.nonvoters) > 0 || len(m.candidates) == 0 || !m.needsVoter(len(m.candidates)) {
		return Change{}, false
	}
	s := m.candidates[0]
	reason := fmt.Sprintf("%d of %d voters", len(m.voters), m.target)
	if len(m.dead) > 0 {
		reason = fmt.Sprintf("to replace %s", m.dead[0].ID)
	}
	return Change{Kind: AddNonvoter, Server: s, Reason: reason}, true
}

// shrink removes a live voter if there are too many, or if their number is even and
// no host can be added.
func (m *voterMap) shrink() (Change, bool) {
	n := len(m.voters)
	tooMany := n > m.target
	staysEven := n%2 == 0 && len(m.candidates) == 0 && len(m.nonvoters) == 0
	switch {
	case !tooMany && !staysEven:
		return Change{}, false
	case m.leaderLeaving: // The leader's own vote is the next to go.
		return Change{}, false
	case m.store.ID != "": // The store makes the number odd.
		return Change{}, false
	case len(m.dead) > 0: // A dead voter is removed before a live one.
		return Change{}, false
	case m.now.Sub(m.health.LeaderSince) < m.policy.ShrinkAfter: // A new leader may not know all candidates yet.
		return Change{}, false
	}
	last, ok := m.leastUseful(m.voters)
	if !ok {
		return Change{}, false
	}
	return m.remove(last, fmt.Sprintf("%d voters are one too many", n))
}
