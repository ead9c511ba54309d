package client

// GuestStatus says whether the guest of a VM works.
type GuestStatus struct {
	// State is GuestWorking, GuestNotWorking or GuestUnknown.
	State string `json:"state"`
	// Reason is a stable code for why it does not work. New ones may be added. It is set only with GuestNotWorking.
	Reason string `json:"reason,omitempty"`
	// Label is Reason in a few words for people.
	Label string `json:"label,omitempty"`
	// Detail is a clause that says what Haven sees, or why it cannot tell.
	Detail string `json:"detail,omitempty"`
	// Fix is a command that repairs the fault when it is run on the VM's host, if one is known.
	Fix string `json:"fix,omitempty"`
	// Response says what Haven does about the fault, as a sentence without its full stop.
	Response string `json:"response,omitempty"`
	// NeedsOperator is set if that response will not repair the fault.
	NeedsOperator bool `json:"needs_operator,omitempty"`
}

// The states of a guest.
const (
	GuestWorking    = "working"
	GuestNotWorking = "not-working"
	GuestUnknown    = "unknown"
)

// Fails reports whether the guest is known not to work. It is false for nil.
func (g *GuestStatus) Fails() bool { return g != nil && g.State == GuestNotWorking }
