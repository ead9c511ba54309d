package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// checkQuorum checks that there is a master, that recovery is armed, and that the quorum would survive
// a failure.
func checkQuorum(b *reportBuilder, s *Collected) {
	c := s.Cluster
	switch {
	case s.LocalOnly:
	case c.Master == "":
		b.fail("", "there is no master"+prefixed(": ", c.Why), "No host is fenced and no VM is restarted. Running VMs are not affected.", quorumAdvice(c))
	default:
		b.ok("", "the master is "+string(c.Master))
	}
	if c.Disarmed != "" {
		b.warn("", "recovery was disarmed "+c.Disarmed, "No host is fenced and no VM is restarted.", "Run 'haven arm'.")
	}
	own := s.localFacts()
	if own == nil || len(own.Config.Hosts) == 0 {
		return
	}
	checkHostCount(b, s, own.Config.Hosts)
	checkVoters(b, c.Voters, own.Config.Hosts)
}

// quorumAdvice says how to get a master again.
func quorumAdvice(c Cluster) string {
	const check = "check the power, the network and havend there."
	missing := plain.JoinAtMost(c.MissingVoters, 5)
	reachable := len(c.Voters) - len(c.MissingVoters)
	needed := len(c.Voters)/2 + 1 - reachable
	switch {
	case len(c.MissingVoters) == 0:
		return "Make sure that more than half of the voters run and reach each other. The other findings may show the cause."
	case len(c.Voters) == 0, needed >= len(c.MissingVoters): // Each of them may be needed.
		return fmt.Sprintf("Bring back %s: %s", missing, check)
	default:
		return fmt.Sprintf("Bring back %d of the voters %s: %s No other host can vote in their place.", needed, missing, check)
	}
}

func prefixed(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// checkHostCount checks that enough hypervisors and witnesses are configured.
func checkHostCount(b *reportBuilder, s *Collected, hosts []Member) {
	hypervisors := 0
	for _, h := range hosts {
		if h.Role != haven.RoleWitness {
			hypervisors++
		}
	}
	switch {
	case hypervisors == 1:
		b.warn("", "there is one hypervisor", "If it fails, no other host can start its VMs.", "Add a second one.")
	case len(hosts) == 2 || s.Cluster.StoreVote.Store != "":
		checkStoreVote(b, s)
	default:
		b.ok("", fmt.Sprintf("%s and %s are configured", plain.Count(hypervisors, "hypervisor"), plain.Count(len(hosts)-hypervisors, "witness")))
	}
}

func checkVoters(b *reportBuilder, voters []haven.HostID, hosts []Member) {
	n := len(voters)
	if n == 0 {
		return
	}
	if n%2 == 0 && n > 2 {
		b.warn("", fmt.Sprintf("%d hosts vote: %s", n, plain.JoinAtMost(voters, 5)),
			fmt.Sprintf("An even number adds no fault tolerance: %d may fail, the same as with %d voters.", (n-1)/2, n-1),
			"Bring back the missing voter, or add a host. 'haven raft' lists the voters.")
	}
	zones, in := map[string]bool{}, map[string][]haven.HostID{}
	for _, h := range hosts {
		if h.Zone == "" {
			continue
		}
		zones[h.Zone] = true
		if slices.Contains(voters, h.Host) {
			in[h.Zone] = append(in[h.Zone], h.Host)
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(in)) {
		if len(zones) > 1 && n > 1 && 2*len(in[zone]) > n {
			found := fmt.Sprintf("%d of %d voters are in zone %s: %s", len(in[zone]), n, zone, plain.JoinAtMost(in[zone], 5))
			if len(in[zone]) == n {
				found = fmt.Sprintf("all %d voters are in zone %s: %s", n, zone, plain.JoinAtMost(in[zone], 5))
			}
			b.warn("", found, "If that zone fails, the quorum is lost and no VM is restarted.",
				"Put a witness into a zone of its own, or spread the hosts. 'haven raft' lists the voters.")
			return
		}
	}
	if n%2 == 1 {
		b.ok("", fmt.Sprintf("%s: %s", plain.Count(n, "voter"), plain.JoinAtMost(voters, 5)))
	}
}

// checkPorts checks that the hosts reach each other's ports. It skips a host that sent no facts and
// that no host reaches, because checkAgents reports it.
func checkPorts(b *reportBuilder, s *Collected) {
	hasAgent, away := map[haven.HostID]bool{}, map[haven.HostID]bool{}
	for _, h := range s.SilentHosts {
		away[h.Host] = true
	}
	for i := range s.Facts {
		hasAgent[s.Facts[i].Host] = s.Facts[i].Agent
		for _, r := range s.Facts[i].Reach {
			if slices.Contains([]Answer{r.API, r.GossipTCP, r.GossipUDP}, AnswerOpen) {
				delete(away, r.To)
			}
		}
	}
	for i := range s.Facts {
		f := &s.Facts[i]
		p := portResults{b: b, from: f.Host}
		for _, r := range f.Reach {
			if !away[r.To] {
				p.add(r, hasAgent[r.To])
			}
		}
		p.report()
		checkHelpers(b, f, away)
	}
}

// checkHelpers checks that one host reaches the helpers of the others, except on unreachable hosts.
func checkHelpers(b *reportBuilder, f *Facts, away map[haven.HostID]bool) {
	bad := map[string][]haven.HostID{}
	answers := 0
	for _, r := range f.Reach {
		switch {
		case r.Helper == AnswerNone || away[r.To]:
		case r.Helper == AnswerOpen:
			answers++
		default:
			bad[cmp.Or(r.HelperWhy, string(r.Helper))] = append(bad[cmp.Or(r.HelperWhy, string(r.Helper))], r.To)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(bad)) {
		b.warn(f.Host, fmt.Sprintf("cannot reach the helper of %s: %s", plain.JoinAtMost(bad[why], 5), why),
			"The helper shows that a host is alive when only its agent is down. Without it, Haven has less evidence.",
			"On that host, check 'systemctl status haven-helper', the firewall (helper.port), the helper password, and the address in its certificate ('haven pki show').")
	}
	if answers > 0 && len(bad) == 0 {
		b.ok(f.Host, "reaches the helpers of the other hosts")
	}
}

// portResults groups the results of one host's probes, so that each problem is reported once.
type portResults struct {
	b              *reportBuilder
	from           haven.HostID
	tried          int
	reachable      []haven.HostID // hosts that answered every probe
	hostsByProblem map[string][]haven.HostID
	withoutAgent   []haven.HostID // hosts that refused a connection and are not known to run an agent
}

func (p *portResults) add(r Reach, agentRuns bool) {
	if r.API == AnswerNone && r.GossipTCP == AnswerNone && r.GossipUDP == AnswerNone {
		return
	}
	p.tried++
	good := true
	for _, way := range []struct {
		name   string
		answer Answer
	}{{"its API (TCP, api.port)", r.API}, {"its gossip by TCP (gossip.port)", r.GossipTCP}, {"its gossip by UDP (gossip.port)", r.GossipUDP}} {
		if way.answer == AnswerNone || way.answer == AnswerOpen {
			continue
		}
		good = false
		if !agentRuns && way.answer == AnswerRefused {
			if !slices.Contains(p.withoutAgent, r.To) {
				p.withoutAgent = append(p.withoutAgent, r.To)
			}
			continue
		}
		if p.hostsByProblem == nil {
			p.hostsByProblem = map[string][]haven.HostID{}
		}
		what := way.name + " is " + string(way.answer)
		if way.answer == AnswerWrong {
			what = way.name + " is answered by another service: " + r.Why
		}
		p.hostsByProblem[what] = append(p.hostsByProblem[what], r.To)
	}
	if good {
		p.reachable = append(p.reachable, r.To)
	}
}

func (p *portResults) report() {
	for _, what := range slices.Sorted(maps.Keys(p.hostsByProblem)) {
		p.b.fail(p.from, fmt.Sprintf("cannot reach %s: %s", plain.JoinAtMost(p.hostsByProblem[what], 5), what),
			"Hosts need both ports in both directions, and gossip needs TCP and UDP. Otherwise a healthy host can look dead.",
			"Check that the other host is up, and the firewalls on and between both hosts. docs/reference/security.md lists the ports.")
	}
	if len(p.withoutAgent) > 0 {
		p.b.warn(p.from, "no agent is listening on "+plain.JoinAtMost(p.withoutAgent, 5), "The host is up, but its agent is not running.", "On that host, run 'systemctl start havend'.")
	}
	if p.tried > 0 && len(p.reachable) == p.tried {
		p.b.ok(p.from, "reaches all other hosts over TCP and UDP")
	}
}
