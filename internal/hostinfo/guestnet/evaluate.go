package guestnet

import (
	"cmp"
	"hash/crc32"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

const (
	// steadyAfter is how long a network must work to count as steady. It doubles with each repeated
	// failure, up to forgetAfter.
	steadyAfter = time.Minute
	forgetAfter = time.Hour
	// keepFor is how long a result outlives its host's last answer.
	keepFor = 15 * time.Second
	// maxSenders bounds the probe frames on one network in each interval.
	maxSenders = 8
	// maxLag is how far a heard frame may be behind its sender's count. An older one is a replay. It
	// exceeds the window because hosts answer at different moments.
	maxLag = uint64(4 * ProbeWindow / ProbeInterval)
)

// Round holds the results of the master asking the hosts once about their guest networks.
type Round struct {
	Now      time.Time
	Networks []haven.GuestNetwork
	// Answers has an observation for each network, in order. It has none for a host that did not answer.
	Answers map[haven.HostID][]Observation
	// Users has the hosts on which VMs use each network.
	Users map[haven.GuestNetwork]map[haven.HostID]bool
}

// Questions returns what a host is asked next.
func (s State) Questions(networks []haven.GuestNetwork, host haven.HostID) []Question {
	all := make([]Question, len(networks))
	for i, n := range networks {
		all[i] = Question{Network: n, Send: slices.Contains(s.Networks[n].senders, host), Failed: s.Of(n, host).probeFailed}
	}
	return all
}

// Next returns the state after a round.
func (s State) Next(r Round) State {
	next := State{Networks: map[haven.GuestNetwork]Network{}, Asked: map[haven.HostID]bool{}}
	for host := range r.Answers {
		next.Asked[host] = true
	}
	for i, n := range r.Networks {
		seen := map[haven.HostID]Observation{}
		for host, answer := range r.Answers {
			if len(answer) == len(r.Networks) {
				seen[host] = answer[i]
			}
		}
		hosts := evaluateLinks(seen, r.Users[n], s.Networks[n].Hosts)
		applyProbeResults(seen, hosts)
		for host, st := range hosts {
			hosts[host] = st.withHistory(s.Of(n, host), r.Now)
		}
		local := localHosts(seen, hosts)
		for host, last := range s.Networks[n].Hosts {
			if _, answered := seen[host]; !answered && r.Now.Sub(last.answered) < keepFor {
				hosts[host] = last
			}
		}
		network := summarize(hosts)
		network.LocalOn = local
		next.Networks[n] = network
		next.HasFaults = next.HasFaults || len(next.Networks[n].Faulty) > 0
	}
	return next
}

// evaluateLinks returns each host's status from the state of its links. It omits hosts on which the network
// is not meant to have an uplink. A host that once had a network card on this network is expected to
// have an uplink, even if most other hosts have lost theirs.
func evaluateLinks(seen map[haven.HostID]Observation, users map[haven.HostID]bool, last map[haven.HostID]Status) map[haven.HostID]Status {
	count, physical, usedBridged := map[Carrier]int{}, 0, false
	for host, o := range seen {
		if count[o.Carrier]++; o.Physical {
			physical++
			usedBridged = usedBridged || users[host]
		}
	}
	hosts := map[haven.HostID]Status{}
	for host, o := range seen {
		st := Status{Detail: o.Detail, hadCard: o.Physical || last[host].hadCard}
		switch {
		case o.Carrier == Local && usedBridged && !users[host]: // A guest from a host that bridges it would be cut off here.
			st.Works, st.Detail = haven.No, "libvirt has it as a NAT, routed or isolated network, but other hosts bridge it"
		case o.Carrier == Local, o.Carrier == NoUplink && physical < count[NoUplink] && !st.hadCard:
			continue
		case o.Carrier == CarrierUp:
			st.Works, st.canProbe = haven.Yes, o.Probe != nil
		case o.Carrier == CarrierUnknown:
			st.canProbe = o.Probe != nil
		case o.Carrier == CarrierDown, o.Carrier == NoUplink:
			st.Works = haven.No
		case o.Carrier == Missing && users[host] && (count[CarrierUp] > 0 || st.hadCard): // Any other host without it gets no such VM anyway.
			st.Works = haven.No
		}
		hosts[host] = st
	}
	return hosts
}

// localHosts returns the hosts that evaluateLinks has omitted, or nil.
func localHosts(seen map[haven.HostID]Observation, hosts map[haven.HostID]Status) (local map[haven.HostID]bool) {
	for host := range seen {
		if _, evaluated := hosts[host]; evaluated {
			continue
		}
		if local == nil {
			local = map[haven.HostID]bool{}
		}
		local[host] = true
	}
	return local
}

func (p *Probe) hears(sender *Probe) bool {
	return p != sender && slices.ContainsFunc(p.Heard, func(s Stamp) bool { return s.Run == sender.OwnStamp.Run && s.Count+maxLag >= sender.OwnStamp.Count })
}

// applyProbeResults corrects the result of hosts that have a carrier. Silence counts against a host only while
// two others hear each other, or another one reaches a gateway (P5).
func applyProbeResults(seen map[haven.HostID]Observation, hosts map[haven.HostID]Status) {
	var senders, connected []*Probe
	gateway, unblamed := false, 0
	for host, o := range seen {
		if hosts[host].canProbe && o.Probe.Sent {
			senders, gateway = append(senders, o.Probe), gateway || o.Probe.GatewayAnswers
		}
	}
	for _, p := range senders {
		// Hosts behind a switch that has lost its own uplink still hear each other.
		if slices.ContainsFunc(senders, func(q *Probe) bool {
			return p.hears(q) && q.hears(p) && (!gateway || p.GatewayAnswers || q.GatewayAnswers)
		}) {
			connected = append(connected, p)
		}
		if !p.Failed {
			unblamed++
		}
	}
	for host, st := range hosts {
		if !st.canProbe {
			continue
		}
		p := seen[host].Probe
		hears := slices.ContainsFunc(connected, p.hears)
		switch {
		case slices.Contains(connected, p), hears && !p.Sent && (!p.Sending || !p.Failed):
			st.Works, st.probeFailed, st.Detail = haven.Yes, haven.No, "it hears the probes of other hosts"
		case p.GatewayAnswers:
			st.Works, st.probeFailed, st.Detail = haven.Yes, haven.No, "a gateway answers"
		case hears:
			st.fail("it has a link, but other hosts do not hear its probes")
		case len(connected) == 0 && gateway && p.Sent:
			st.fail("it has a link, but does not reach the gateway")
		case len(connected) > 0 && p.Listened, p.Failed:
			st.fail("it has a link, but does not hear the probes of other hosts")
		case len(connected) > 0:
			st.Works, st.Detail = haven.Unknown, "the probe has no result yet"
		case unblamed > 1:
			st.Works, st.NoProbesHeard, st.Detail = haven.Unknown, true, "it has a link, but no two hosts hear each other's probes"
		}
		hosts[host] = st
	}
}

func (s *Status) fail(why string) { s.Works, s.probeFailed, s.Detail = haven.No, haven.Yes, why }

// withHistory adds the history to a new result.
func (s Status) withHistory(last Status, now time.Time) Status {
	s.answered, s.Since, s.Failures = now, last.Since, last.Failures
	if s.Works != last.Works || s.Since.IsZero() {
		if s.Since = now; s.Works == haven.No {
			s.Failures++
		}
	}
	if s.Works == haven.Yes {
		if now.Sub(s.Since) >= forgetAfter {
			s.Failures = 0
		}
		s.Steady = now.Sub(s.Since) >= steadyAfter<<min(max(s.Failures-1, 0), 6)
	}
	return s
}

func summarize(hosts map[haven.HostID]Status) Network {
	n, count := Network{Hosts: hosts}, map[haven.Tri]int{}
	for host, st := range hosts {
		if count[st.Works]++; st.Works == haven.No || st.Recovering() {
			n.Faulty = append(n.Faulty, host)
		}
		if st.canProbe {
			n.senders = append(n.senders, host)
		}
	}
	slices.Sort(n.Faulty)
	// Every master chooses the same senders. The hash spreads them, because neighbours by name often share a switch.
	slices.SortFunc(n.senders, func(a, b haven.HostID) int {
		return cmp.Or(cmp.Compare(crc32.ChecksumIEEE([]byte(a)), crc32.ChecksumIEEE([]byte(b))), cmp.Compare(a, b))
	})
	n.senders, n.Widespread = n.senders[:min(len(n.senders), maxSenders)], count[haven.No] > count[haven.Yes]
	return n
}
