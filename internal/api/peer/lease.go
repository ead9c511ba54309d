package peer

import "github.com/haven-ha/haven"

// LeaseReport is the part of a report that is about the host's storage lease.
type LeaseReport struct {
	// Declare is the lease that the host holds, if any.
	Declare haven.Lease `json:"declare,omitzero"`
	// End asks the ledger to end all leases up to this serial number.
	End uint64 `json:"end,omitempty"`
	// WhyNot is why the host holds no lease although fencing.lease is on. It calls the host "it".
	WhyNot string `json:"why_not,omitempty"`
}

// LeaseAnswer is what the master says about the storage lease of one boot.
type LeaseAnswer struct {
	// Held, Ended and Revoked are from the ledger. Ended and Revoked stay true, however old the answer is.
	Held    haven.Lease `json:"held,omitzero"`
	Ended   uint64      `json:"ended,omitempty"`
	Revoked bool        `json:"revoked,omitempty"`
	// ConfirmedOff is set if the boot has any proof, so that the ledger ends none of its leases.
	ConfirmedOff bool `json:"confirmed_off,omitempty"`
	// MayBegin allows a new lease. WhyNot asks the host to withdraw its lease. A new master says neither.
	MayBegin bool   `json:"may_begin,omitempty"`
	WhyNot   string `json:"why_not,omitempty"`
}
