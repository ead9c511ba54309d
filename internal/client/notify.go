package client

import "github.com/haven-ha/haven"

// PathNotifyTest takes a NotifyTest.
const PathNotifyTest = "/v1/notify/test"

// NotifyTest asks the receiving agent to send a test notification.
type NotifyTest struct {
	Target string `json:"target,omitempty"` // empty: all
}

// NotifyTested is the response to a NotifyTest.
type NotifyTested struct {
	By      haven.HostID    `json:"by"` // whose agent sent it
	Targets []NotifyOutcome `json:"targets"`
}

// NotifyOutcome is the test's result for one target.
type NotifyOutcome struct {
	Target string `json:"target"`
	Type   string `json:"type"`
	Took   Millis `json:"took_ms"`
	Error  string `json:"error,omitempty"` // empty on success
}
