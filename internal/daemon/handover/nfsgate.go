package handover

import "errors"

// GateArg is the hidden argument with which haven and the package's scripts have havend act on the NFS gate. A
// GateAction follows. havend prints the GateStatus that it found.
const GateArg = "nfs-gate"

// GateAction is what havend does to the NFS gate.
type GateAction string

// The values of GateAction.
const (
	GateInspect GateAction = "inspect" // change nothing
	GateOpen    GateAction = "open"    // open it if its status is GateClosed
	GateRemove  GateAction = "remove"  // detach its filters, or fail if a lease is in force
)

// GateStatus is the state of the NFS gate, as an operator needs it.
type GateStatus string

// The values of GateStatus.
const (
	GateUnused   GateStatus = "unused"   // no lease is in force
	GateLeased   GateStatus = "leased"   // the lease has not expired
	GateClosed   GateStatus = "closed"   // the lease has expired, and no master answers
	GateAnswered GateStatus = "answered" // the lease has expired, and a master has answered lately
	GateRevoked  GateStatus = "revoked"  // the host knows that its VMs may run elsewhere
)

// RevokedAdvice explains a revoked lease to an operator.
const RevokedAdvice = "the cluster has revoked this host's storage lease, so its VMs may run on other hosts, and an old write would destroy their disks. " +
	"The host resets itself; if it does not, reset it with its power button or BMC"

// CheckRemovable returns why the filters must stay attached and what to do, or nil.
func (s GateStatus) CheckRemovable() error {
	switch s {
	case GateUnused:
		return nil
	case GateRevoked:
		return errors.New(RevokedAdvice)
	case GateClosed, GateAnswered:
		return errors.New("this host's storage lease has expired, and its NFS gate is closed. A master opens it while havend or haven-helper runs here. " +
			"If no master will return, run 'haven fence open'. Then repeat this command")
	default:
		return errors.New("this host's storage lease is still in force. It ends when fencing.lease is turned off, or soon after the last master has stopped. " +
			"Leave haven-helper running until then, and repeat this command")
	}
}
