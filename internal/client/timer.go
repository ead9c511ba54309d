package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// Timer is a running wait that delays a restart.
type Timer struct {
	// Kind is a name from docs/reference/timings.md.
	Kind string       `json:"kind"`
	Host haven.HostID `json:"host,omitempty"`
	// Name is that of the VM, if the timer is about one.
	Name  string    `json:"name,omitempty"`
	Until time.Time `json:"until"`
	// Text is a sentence that says when it ends, and what happens then.
	Text string `json:"text"`
}

// TimerStartRetry is the kind of the timer for the next attempt to start a VM.
const TimerStartRetry = "start-retry"
