package client

// HostLease is the master's view of a host's storage lease.
type HostLease struct {
	// Held is set if the ledger has a lease of the host's present boot, and the host has not withdrawn it. It
	// stays set after a revocation.
	Held bool `json:"held"`
	// Term is how long after its last liveness event the host stops its NFS traffic.
	Term Millis `json:"term_ms,omitempty"`
	// Revoked is set once the lease has expired, and the host may not use NFS again until it has rebooted.
	Revoked bool `json:"revoked,omitempty"`
	// Awaited is set while the host has failed, and the master expects the proof from the lease. Left is then the
	// minimum time until the revocation.
	Awaited bool   `json:"awaited,omitempty"`
	Left    Millis `json:"left_ms,omitempty"`
	// BackFor is for how long the host has answered again after the revocation, without a reboot.
	BackFor Millis `json:"back_for_ms,omitempty"`
	// WhyNot is why the host has no lease. It calls the host "it".
	WhyNot string `json:"why_not,omitempty"`
}

// LeaseView is the state of an agent's own storage lease.
type LeaseView struct {
	// InForce is set while the kernel obeys a deadline.
	InForce bool `json:"in_force"`
	// ClosedFor is how long ago the deadline passed. Since then the kernel has dropped NFS traffic.
	ClosedFor Millis `json:"closed_for_ms,omitempty"`
	// Revoked is set once the host knows that its VMs may run elsewhere. It then resets itself.
	Revoked bool `json:"revoked,omitempty"`
	// WhyNot is why the host has no lease, or withdraws it. It calls the host "it".
	WhyNot string `json:"why_not,omitempty"`
}

// GateClosed reports whether the kernel drops the host's NFS traffic. v may be nil.
func (v *LeaseView) GateClosed() bool { return v != nil && (v.ClosedFor > 0 || v.Revoked) }
