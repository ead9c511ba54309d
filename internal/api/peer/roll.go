package peer

import "github.com/haven-ha/haven"

// The calls of a cluster shutdown and of a roll, which is a rolling update or reboot of one host at a time.
const (
	PathCanRoll = "/v1/agent/roll/check" // could this host run the programs, and reboot?
	PathRunJob  = "/v1/agent/roll/run"   // start a program, or return its result
	PathHalt    = "/v1/agent/halt"       // reboot or power off
)

// CanRollRequest asks whether a host could run these command lines. The answer is why not, or "".
type CanRollRequest struct {
	Programs [][]string `json:"programs,omitempty"`
}

// JobRequest has a host run a program once as the systemd unit Unit.
type JobRequest struct {
	Boot haven.BootID `json:"boot"`
	Term haven.Term   `json:"term"`
	Unit string       `json:"unit"`
	Argv []string     `json:"argv"`
}

// JobAnswer is the state of such a program.
type JobAnswer struct {
	Ended bool `json:"ended,omitempty"`
	// Failure says how it failed, or that its result is lost.
	Failure string `json:"failure,omitempty"`
}

// HaltRequest asks a host to reboot or power off, provided that Boot is still its boot ID.
type HaltRequest struct {
	Boot     haven.BootID `json:"boot"`
	Term     haven.Term   `json:"term"`
	PowerOff bool         `json:"power_off,omitempty"` // otherwise it reboots
}
