// Package isolation decides whether an agent that reaches no other host has lost its own network, or is
// only partitioned from them.
//
// It has no I/O: observations and ping results go in, and a state comes out.
package isolation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// State is what an agent knows about its own network.
type State string

// The states.
const (
	// Connected means that this agent reaches other hosts, or has a majority without them.
	Connected State = "connected"
	// Undetermined means that no other host is reachable, and the cause is not known yet.
	Undetermined State = "alone"
	// Partitioned means that no other host is reachable but an isolation address answers, so this host's own network
	// works.
	Partitioned State = "partitioned"
	// Isolated means that no other host is reachable, and the isolation addresses are silent, unusable or not
	// configured.
	Isolated State = "isolated"
)

// DefaultWindow is how long all isolation addresses must fail to answer: three pings of one second each.
const DefaultWindow = 3 * time.Second

// Input holds the observations for one step.
type Input struct {
	// Majority reports whether this agent reaches more than half of the hosts.
	Majority haven.Tri
	// GossipContact is set if gossip lists another configured host as alive. DirectContact is set after recent direct contact: the
	// master accepted a report, a host sent one, or a probe was answered.
	GossipContact, DirectContact bool
	// Addresses are the isolation addresses, such as gateways, without duplicates. WhyCannotPing is why they cannot be
	// pinged, or empty.
	Addresses     []string
	WhyCannotPing string
	// Pings are those that completed since the last step.
	Pings []Ping
}

// Ping is one ping of one isolation address.
type Ping struct {
	Address        string
	Started, Ended time.Time
	Result         haven.Tri // Unknown if the ping could not be sent
	Why            string
}

// Output is the result of one step.
type Output struct {
	State State
	Since time.Time // of this state
	Why   string
	// ShouldPing means that the isolation addresses should be pinged now.
	ShouldPing bool
}

// Machine tracks the ping results since direct contact was lost. The zero value is ready for use. It is not safe
// for concurrent use.
type Machine struct {
	Window time.Duration // the zero value means DefaultWindow

	out    Output
	lostAt time.Time // when direct contact was lost; zero while there is contact
	pings  map[string]*pingHistory
}

// pingHistory holds the results for one address since contact was lost.
type pingHistory struct {
	since    time.Time // start of the current unbroken series of pings
	latest   Ping
	answered time.Time // when the latest answer arrived
}

// Step evaluates the input. now must not decrease between calls.
func (m *Machine) Step(now time.Time, in Input) Output {
	m.recordPings(now, in)
	state, why := m.decide(now, in)
	if state != m.out.State {
		m.out.Since = now
	}
	m.out.State, m.out.Why = state, why
	m.out.ShouldPing = !m.lostAt.IsZero() && in.WhyCannotPing == "" && len(in.Addresses) > 0
	return m.out
}

func (m *Machine) window() time.Duration { return cmp.Or(m.Window, DefaultWindow) }

// recordPings records the pings that began after contact was lost. Pinging starts at that moment, so that the
// window has passed by the time gossip declares all other hosts dead.
func (m *Machine) recordPings(now time.Time, in Input) {
	if in.DirectContact || in.Majority == haven.Yes {
		m.lostAt, m.pings = time.Time{}, nil
		return
	}
	if m.lostAt.IsZero() {
		m.lostAt, m.pings = now, map[string]*pingHistory{}
	}
	maps.DeleteFunc(m.pings, func(addr string, _ *pingHistory) bool { return !slices.Contains(in.Addresses, addr) })
	for _, p := range in.Pings {
		if p.Started.Before(m.lostAt) || !slices.Contains(in.Addresses, p.Address) {
			continue
		}
		a := m.pings[p.Address]
		if a == nil {
			a = &pingHistory{since: p.Started}
			m.pings[p.Address] = a
		}
		a.latest = p
		switch p.Result {
		case haven.Yes:
			a.answered = p.Ended
		case haven.Unknown:
			a.since = p.Ended
		case haven.No:
		}
	}
}

func (m *Machine) decide(now time.Time, in Input) (State, string) {
	switch {
	case in.Majority == haven.Yes:
		return Connected, "it reaches a majority of the hosts"
	case in.DirectContact:
		return Connected, "it reaches some hosts, but not a majority"
	case in.GossipContact:
		// Gossip takes some seconds to declare the last host dead.
		return Connected, "gossip lists some hosts, but not a majority"
	case (in.WhyCannotPing != "" || len(in.Addresses) == 0) && now.Sub(m.lostAt) < m.window():
		// An agent that has just started needs time to find the other hosts.
		return Undetermined, "it has just lost all other hosts, and has no isolation address"
	case in.WhyCannotPing != "":
		return Isolated, "no other host answers; the isolation addresses cannot be pinged: " + in.WhyCannotPing
	case len(in.Addresses) == 0:
		return Isolated, "no other host answers; no isolation address is configured"
	}
	return m.evaluatePings(now, in.Addresses)
}

// evaluatePings evaluates the pings. One answer within the window shows that this host's network works. To
// show the opposite, all addresses must be silent for the whole window. If an address cannot be pinged,
// the loss of all other hosts decides alone.
func (m *Machine) evaluatePings(now time.Time, addresses []string) (State, string) {
	var open, unknown string
	for _, addr := range addresses {
		a := m.pings[addr]
		switch {
		case a == nil || now.Sub(a.latest.Ended) >= m.window():
			open = addr
		case !a.answered.IsZero() && now.Sub(a.answered) < m.window():
			return Partitioned, "no other host answers, but isolation address " + addr + " answers"
		case a.latest.Result == haven.Unknown:
			unknown = addr + ": " + a.latest.Why
		case now.Sub(a.since) < m.window():
			open = addr
		}
	}
	switch {
	case unknown != "":
		return Isolated, "no other host answers; an isolation address cannot be pinged: " + unknown
	case open != "" && now.Sub(m.lostAt) < 2*m.window():
		return Undetermined, "no other host answers; pinging the isolation addresses"
	case open != "":
		return Isolated, "no other host answers; the ping of isolation address " + open + " hangs"
	}
	return Isolated, fmt.Sprintf("no other host answers, and no isolation address answered for %.0f s: %s", m.window().Seconds(), strings.Join(addresses, ", "))
}
