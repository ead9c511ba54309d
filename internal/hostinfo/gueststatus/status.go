// Package gueststatus decides whether a guest works, from what its host can see outside it. It has no clock and does
// no I/O. Its results never stop, reset or restart a guest; see docs/dev/decisions/0045-guest-status.md.
package gueststatus

import "github.com/haven-ha/haven"

// State says whether a guest works. The zero value is unknown.
type State string

// The states of a guest.
const (
	Unknown    State = ""
	Working    State = "working"
	NotWorking State = "not-working"
)

// Label returns "working", "not-working" or "unknown".
func (s State) Label() string {
	if s == Unknown {
		return "unknown"
	}
	return string(s)
}

// Reason is the code for why a guest does not work.
type Reason string

// The reasons that a host observes.
const (
	QEMUHangs Reason = "qemu-hangs" // its QEMU process does not answer
	Resets    Reason = "resets"     // it keeps resetting
	Detached  Reason = "detached"   // an interface is not attached to its network
	CutOff    Reason = "cut-off"    // the traffic that it used to get from beyond its host has stopped
	SendsNone Reason = "sends-none" // it has sent no frame since its restart or migration, although it did before
)

// The reasons that the master adds from its other evidence.
const (
	Crashes     Reason = "crashes"      // it keeps crashing
	NetworkDown Reason = "network-down" // one of its networks is down on its host
	StorageDown Reason = "storage-down" // its disks do not work
	GuestHung   Reason = "guest-hung"   // it fails the guest health check of its policy
)

// SeenByHost reports whether a reason is one that a host observes. A newer host may know further ones.
func (r Reason) SeenByHost() bool {
	switch r {
	case "", Crashes, NetworkDown, StorageDown, GuestHung:
		return false
	default:
		return true
	}
}

// Status is the one value that says whether a guest works. The zero value is unknown.
type Status struct {
	State State `json:"state,omitempty"`
	// Reason is set only if State is NotWorking.
	Reason Reason `json:"reason,omitempty"`
	// Detail is a clause for people that names neither the VM nor its host, such as "its interface vnet3 is not a port
	// of bridge br0". If State is Unknown, it says why. It has no running times, so that it changes only with the facts.
	Detail string `json:"detail,omitempty"`
	// Fix is a command that repairs the fault when it is run on the VM's host, if one is known.
	Fix string `json:"fix,omitempty"`
	// Path is the path on which the traffic has stopped. It is set only if Reason is CutOff or Detached.
	Path Path `json:"path,omitzero"`
}

// Family is a version of IP.
type Family string

// The versions of IP.
const (
	IPv4 Family = "IPv4"
	IPv6 Family = "IPv6"
)

// Path is one version of IP on one network. A firewall can drop one version and pass the other.
type Path struct {
	Network haven.GuestNetwork `json:"network"`
	// Family is empty in the path of a detached interface, which has lost both versions.
	Family Family `json:"family"`
}

func unknown(why string) Status { return Status{Detail: why} }

func fails(reason Reason, detail string) Status {
	return Status{State: NotWorking, Reason: reason, Detail: detail}
}

func cutOff(path Path, detail string) Status {
	return Status{State: NotWorking, Reason: CutOff, Detail: detail, Path: path}
}
