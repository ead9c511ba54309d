// Package cephhost finds the Ceph monitors and OSDs that run on this host, and asks Ceph whether they may stop.
// It runs no program on a host that has none.
package cephhost

import "time"

// User is the Ceph user that asks, and CreateUser the command that creates it with read-only rights. The monitors
// answer "mon ok-to-stop" and "status", and the manager answers "osd ok-to-stop".
const (
	User       = "haven-check"
	Keyring    = "/etc/ceph/ceph.client." + User + ".keyring"
	CreateUser = "ceph auth get-or-create client." + User + " mon 'allow r' mgr 'allow r' -o " + Keyring
)

// State says whether a host's daemons may stop. A value that this version does not know counts as Unknown.
type State string

// The states.
const (
	NoDaemons  State = ""
	MayStop    State = "may-stop"
	Needed     State = "needed"     // a pool or the monitors would stop
	Recovering State = "recovering" // a pool would stop, and Ceph is restoring its copies
	NoAccess   State = "no-access"  // the host lacks the program, its configuration, the key or the rights
	Unknown    State = "unknown"
)

// maxAge is the age at which an answer no longer counts.
const maxAge = 90 * time.Second

// Answer is what Ceph said about one host.
type Answer struct {
	State State `json:"state,omitempty"`
	// Why is a clause about the host, for every state but NoDaemons and MayStop.
	Why string `json:"why,omitempty"`
	// Age is the time since the host began to ask.
	Age time.Duration `json:"age_ns,omitempty"`
}

// After returns the answer as it counts once more time has passed.
func (a Answer) After(passed time.Duration) Answer {
	if a.State == NoDaemons {
		return a
	}
	if a.Age += passed; a.Age > maxAge {
		a.State, a.Why = Unknown, "Ceph has not said lately whether the host may stop"
	}
	return a
}

// Obstacle returns why the host should not stop, or "" if it may.
func (a Answer) Obstacle() string {
	switch {
	case a.State == NoDaemons, a.State == MayStop:
		return ""
	case a.Why == "":
		return "Ceph has not said whether the host may stop"
	}
	return a.Why
}
