package client

import "github.com/haven-ha/haven"

// FailoverProblem is something that a VM needs and that other hosts lack.
type FailoverProblem struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
	// Hosts are the hosts on which it is missing.
	Hosts   []haven.HostID `json:"hosts,omitempty"`
	Problem string         `json:"problem"`
	Fix     string         `json:"remedy,omitempty"`
	// Stuck is true when no other host can start the VM.
	Stuck bool `json:"stuck,omitempty"`
	// Optional is true when the VM starts without it.
	Optional bool `json:"optional,omitempty"`
}

// FailoverState reports whether another host meets a VM's needs, regardless of free capacity.
type FailoverState string

// The failover states of a protected VM.
const (
	FailoverReady     FailoverState = "ready"     // at least one other host meets its needs
	FailoverBlocked   FailoverState = "blocked"   // no other host does
	FailoverUnchecked FailoverState = "unchecked" // not known yet
	FailoverOff       FailoverState = "off"       // its policy does not ask for a failover, or it was asked to shut down
)

// VMReadiness reports whether a VM would be restarted automatically if its host failed now. See
// HostReadiness for the two kinds of failure.
type VMReadiness struct {
	Hang      haven.Tri `json:"hang"`
	PowerLoss haven.Tri `json:"power_loss"`
	// Text is the answer in a few words, with the most serious problem.
	Text string `json:"text"`
	// Problem is that problem, without its fix, if Hang is no.
	Problem *ReadinessProblem `json:"problem,omitempty"`
}
