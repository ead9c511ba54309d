package peer

import "github.com/haven-ha/haven"

// The calls of a roll and of a cluster shutdown.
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

// HaltRequest has a host end one boot.
type HaltRequest struct {
	Boot     haven.BootID `json:"boot"`
	Term     haven.Term   `json:"term"`
	PowerOff bool         `json:"power_off,omitempty"` // otherwise it reboots
}
