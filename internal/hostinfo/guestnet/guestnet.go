// Package guestnet decides from the hosts' observations where the guests' networks work. It has no
// clock and does no I/O. Its results affect only where VMs run: they never fence or stop anything.
package guestnet

import (
	"time"

	"github.com/haven-ha/haven"
)

// Carrier is the state of a network's uplinks on one host.
type Carrier string

// The states of uplinks.
const (
	CarrierUnknown Carrier = ""
	CarrierUp      Carrier = "up"
	CarrierDown    Carrier = "down"
	NoUplink       Carrier = "no-uplink" // a bridge that only guests are connected to
	Local          Carrier = "local"     // an isolated, routed or NAT network of libvirt
	Missing        Carrier = "missing"   // the host has no such network
)

// Link is what a host reads from its own devices.
type Link struct {
	Carrier Carrier `json:"carrier,omitempty"`
	// Detail says what was read, such as "eth1 has no carrier".
	Detail string `json:"detail,omitempty"`
	// Physical is set if an uplink is a network card. A veth may also lead to a container.
	Physical bool `json:"physical,omitempty"`
}

// Question is the master's request for a host's observation of one network.
type Question struct {
	Network haven.GuestNetwork `json:"network"`
	// Send makes the host one of those that send probes on it.
	Send bool `json:"send,omitempty"`
	// Failed is the master's last result of the probe for this host. Unknown leaves Probe.Failed as it is.
	Failed haven.Tri `json:"failed,omitzero"`
}

// Observation answers a Question.
type Observation struct {
	Link
	// Probe is nil unless the host takes part in the probe.
	Probe *Probe `json:"probe,omitempty"`
}

// The timing of the probe, in which some hosts broadcast frames on a guest network, and each host
// reports whose frames it receives ("hears").
const (
	ProbeInterval = time.Second
	// ProbeWindow is how long a frame counts as heard.
	ProbeWindow = 5 * ProbeInterval
)

// Stamp identifies a probe frame.
type Stamp struct {
	Run   uint64 `json:"run"`   // differs for each start of each agent
	Count uint64 `json:"count"` // grows with each ProbeInterval
}

// Probe is what a host has sent and heard on one network.
type Probe struct {
	// Listened and Sent are set once the host has done so, with a carrier, for a whole ProbeWindow.
	Listened bool `json:"listened,omitempty"`
	Sent     bool `json:"sent,omitempty"`
	// Sending is set while it is one of the senders.
	Sending bool `json:"sending,omitempty"`
	// OwnStamp is the host's present stamp, and Heard the newest one of each sender that it hears.
	OwnStamp Stamp   `json:"own"`
	Heard    []Stamp `json:"heard,omitempty"`
	// GatewayAnswers is set if a configured gateway answers.
	GatewayAnswers bool `json:"gateway,omitempty"`
	// Failed is the last probe result that a master sent to the host. The host keeps it for the next
	// master, which may have too few hosts left to determine it again.
	Failed bool `json:"failed,omitempty"`
}

// Status is the result for one network on one host. The zero value is unknown.
type Status struct {
	Works  haven.Tri
	Detail string
	// Since is when this master first saw that result.
	Since time.Time
	// Steady is set if it has worked for long enough to attract VMs.
	Steady bool
	// Failures counts the times that it went down, until it has worked for an hour.
	Failures int
	// NoProbesHeard is set if it is unknown because no two hosts hear each other.
	NoProbesHeard bool

	answered    time.Time
	hadCard     bool // this master has seen a network card among its uplinks
	canProbe    bool
	probeFailed haven.Tri
}

// Recovering reports whether the network works again, but may be flapping.
func (s Status) Recovering() bool { return s.Works == haven.Yes && s.Failures > 0 && !s.Steady }

// Label returns "up", "down" or "unknown".
func (s Status) Label() string {
	switch s.Works {
	case haven.Yes:
		return "up"
	case haven.No:
		return "down"
	default:
		return "unknown"
	}
}

// Network is one network on all hosts.
type Network struct {
	Hosts map[haven.HostID]Status
	// Faulty are the hosts on which it is down or recovering, sorted.
	Faulty []haven.HostID
	// Widespread is set if it is down on more hosts than it is up on.
	Widespread bool
	// LocalOn has the hosts on which it is not meant to have an uplink. They are not in Hosts.
	LocalOn map[haven.HostID]bool

	senders []haven.HostID
}

// State is the result of one round of questions. It is immutable. In the zero value, every status is unknown.
type State struct {
	Networks map[haven.GuestNetwork]Network
	// Asked has the hosts that were asked, whether or not they answered.
	Asked map[haven.HostID]bool
	// HasFaults is set if any network has a faulty host.
	HasFaults bool
}

// Of returns the status of a network on a host.
func (s State) Of(n haven.GuestNetwork, host haven.HostID) Status { return s.Networks[n].Hosts[host] }

// Down returns those of the networks that are down on a host.
func (s State) Down(networks []haven.GuestNetwork, host haven.HostID) (down []haven.GuestNetwork) {
	for _, n := range networks {
		if s.Of(n, host).Works == haven.No {
			down = append(down, n)
		}
	}
	return down
}

// Problem describes a network that is down on a host, without naming the host.
func (s State) Problem(n haven.GuestNetwork, host haven.HostID) string {
	return n.String() + " is down (" + s.Of(n, host).Detail + ")"
}
