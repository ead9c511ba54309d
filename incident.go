package haven

import "time"

// IncidentID names an incident. It is chosen by the master that opened it and
// is short enough to be typed.
type IncidentID string

// Step is the progress of an incident. Each step is in the ledger before it is
// acted on (P7).
type Step string

// The steps of an incident, in order.
const (
	StepSuspected  Step = "suspected"  // one path fell silent; nothing is done but looking
	StepConfirmed  Step = "confirmed"  // the verdict is actionable; the host takes no VMs from now on
	StepFencing    Step = "fencing"    // a power-off was decided
	StepProved     Step = "proved"     // its boot is proved dead; its VMs are free
	StepPlacing    Step = "placing"    // its VMs are waiting for, or being given, new owners
	StepRestarting Step = "restarting" // every VM has an order
	StepClosed     Step = "closed"     // nothing is left to do
)

// Hold says why an incident, or a VM, does not go on. It is empty when nothing
// holds it back.
type Hold struct {
	Reason string    `json:"reason,omitempty"` // one of the Hold… words
	Detail string    `json:"detail,omitempty"` // the cause, for people
	Since  time.Time `json:"since,omitzero"`
	// Watchdog is the part of Detail that says what the host's watchdog may still prove.
	Watchdog string `json:"watchdog,omitempty" level:"3"`
	// Writer is the VM on WriterHost whose stop would end a conflict over a disk.
	Writer     VMID   `json:"writer,omitempty" level:"4"`
	WriterHost HostID `json:"writer_host,omitempty" level:"4"`
}

// The reasons of a hold.
const (
	HoldDisarmed       = "disarmed"        // an operator switched recovery off
	HoldGrace          = "start-up-grace"  // the cluster came up a moment ago
	HoldAfterOutage    = "after-outage"    // the host may be about to return from an outage of the whole site
	HoldObserver       = "observer"        // the master cannot trust its own paths
	HoldMassFailure    = "mass-failure"    // too many hosts are bad at once
	HoldStorageOutage  = "storage-outage"  // all hosts' heartbeats stopped at once
	HoldCap            = "power-down-cap"  // too many power-downs in the window
	HoldFenceBlocked   = "fence-blocked"   // no device gave a proof
	HoldNoDevice       = "no-fence-device" // the host has no fence device
	HoldContradiction  = "contradiction"   // a power-off reading and an advancing heartbeat
	HoldActionNone     = "action-none"     // the configured action is to do nothing
	HoldMigrating      = "migrating"       // the VM was last seen in migration
	HoldHostShutDown   = "host-shut-down"  // the VM went down with a host that shut down cleanly
	HoldMaybeElsewhere = "maybe-elsewhere" // a live host has not said that it does not have the VM
	HoldCapacity       = "capacity"        // no host has room
	HoldNoHost         = "no-host"         // no host may run it
	HoldOrderUnknown   = "order-unknown"   // an order went out and its fate is not known
	HoldRunsTwice      = "runs-twice"      // the VM was seen on two hosts, or another VM writes to its disk
	HoldDiskInUse      = "disk-in-use"     // the VM is not started, because another VM writes to its disk
	HoldStartFailed    = "start-failed"    // the VM's last start did not succeed, and is tried again
	HoldLocked         = "disk-locked"     // another process holds a lock on the VM's disks
	HoldStartAfter     = "start-after"     // it waits for other VMs to be ready, as its policy says
	HoldNeedsOperator  = "needs-operator"  // attempts are used up

	HoldOutdated = "outdated-definition" // the VM has, or seems to have, newer disks than its recorded definition

	HoldGeneration     = "generation"      // after a restore: the host has not reported yet
	HoldMaintenance    = "maintenance"     // an operator has the host in maintenance
	HoldStoppedRunning = "owner-unproved"  // the owner is neither proved dead nor says that the VM is gone
	HoldNoQuorum       = "no-quorum"       // an agent sees half of the hosts or more, and no master
	HoldFlapping       = "flapping"        // the host fell from health too often: it is given no VMs
	HoldIdentity       = "wrong-device"    // a fence device seems to be another host's, or is distrusted
	HoldIOError        = "io-error"        // the VM is paused, because a disk failed it
	HoldGuestHung      = "guest-hung"      // the VM's guest does not go on
	HoldPaused         = "vm-paused"       // the VM is paused, and nobody wanted that
	HoldRest           = "migration-rest"  // the VM went on elsewhere, and left a paused copy at its owner
	HoldDumpWait       = "crash-dump-wait" // the power-off waits for a crash kernel to report
	HoldDump           = "crash-dump"      // the host reports a crash dump, without a proof
	HoldPlatform       = "cloud-manager"   // a cloud manager has not taken over the dead host's guests
	HoldRelease        = "awaits-release"  // the host was fenced: it is given no VMs until it is released
)

// ProofKind says what a proof of death rests on (P2).
type ProofKind string

// The kinds of proof.
const (
	ProofPowerOff ProofKind = "power-off" // a trusted BMC reported chassis power off, freshly and repeatedly
	ProofWatchdog ProofKind = "watchdog"  // the host's armed watchdog must have fired
	ProofDevice   ProofKind = "device"    // an external fence device verified it by its own status
	ProofOperator ProofKind = "operator"  // a named operator said so
	ProofKdump    ProofKind = "kdump"     // the host runs its crash kernel; needs ledger level 3
	ProofReboot   ProofKind = "reboot"    // a newer boot of the host registered: the old one is over
)

// ProofStorageCut is the kind of proof that a host is cut off from all writable disks of some VMs.
// It frees those VMs, and says nothing about the host or its other VMs.
const ProofStorageCut ProofKind = "storage-cut"

// The reasons of holds after a host was cut off from its storage.
const (
	HoldStorageCut = "storage-cut" // the host is cut off, or may have stale copies: it gets no VMs
	HoldNotCovered = "not-covered" // the cut of the VM's host is no proof for this VM
)

// Proof says that one boot of one host is over.
type Proof struct {
	Kind     ProofKind  `json:"kind"`
	Host     HostID     `json:"host"`
	Boot     BootID     `json:"boot"`
	By       string     `json:"by"` // host or operator who gave it
	At       time.Time  `json:"at"` // for people
	Detail   string     `json:"detail,omitempty"`
	Evidence []Evidence `json:"evidence,omitempty"`
}

// PowerState is what a fence device says about a chassis.
type PowerState string

// The power states.
const (
	PowerUnknown PowerState = "unknown"
	PowerOn      PowerState = "on"
	PowerOff     PowerState = "off"
)

// FenceAction is what is done to a failed host.
type FenceAction string

// The fence actions.
const (
	ActionNone   FenceAction = "none"   // notify only
	ActionOff    FenceAction = "off"    // power off, verify
	ActionReboot FenceAction = "reboot" // off, verify, hand the VMs over, then on
	ActionBlink  FenceAction = "blink"  // identify LED; no restart
	ActionOn     FenceAction = "on"
	ActionStatus FenceAction = "status"
	ActionTest   FenceAction = "test"
)
