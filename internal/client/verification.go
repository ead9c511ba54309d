package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// Verification says whether a guest works after its latest restart or migration as it did before.
type Verification struct {
	GuestResult
	// Move is restart or migration. It took the VM from From to Host at BegunAt.
	Move    string       `json:"move"`
	From    haven.HostID `json:"from,omitempty"`
	BegunAt time.Time    `json:"begun_at,omitzero"`
	// InUse is set if the guest had steady traffic, which the verification waits for.
	InUse bool `json:"in_use,omitempty"`
	// Text is the result in plain words.
	Text string `json:"text"`
}

// Sentence says whether the guest has worked since its move, without a full stop.
func (v *Verification) Sentence() string { return "After its " + v.Move + ", " + v.Text }

// GuestResult is the result of a verification on one host.
type GuestResult struct {
	Host haven.HostID `json:"host"`
	// Result is works, cannot-tell, cut-off or fails. It is empty while the verification is open.
	Result string `json:"result,omitempty"`
}

// Failed reports whether the guest does not work as before.
func (r GuestResult) Failed() bool { return r.Result == "cut-off" || r.Result == "fails" }

// AwaitedGuest is a VM that has left a host in maintenance, and may have to return to it.
type AwaitedGuest struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
	// Why is a clause that begins with the VM's name.
	Why string `json:"why"`
	// NeedsOperator is set if the guest is cut off, and Haven will not repair that.
	NeedsOperator bool `json:"needs_operator,omitempty"`
}

// CutOffMark says that a host has cut a guest off from a network, and is the last choice for that network.
type CutOffMark struct {
	Network string `json:"network"`
	// Problem is a clause that says what happened.
	Problem string `json:"problem"`
	// Test is a command that moves a guest to the host. The mark ends when traffic reaches any guest there.
	Test string `json:"test,omitempty"`
}
