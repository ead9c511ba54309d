package haven

import "time"

// IncidentID identifies an incident, the record of one host's failure and recovery. The master that
// opens the incident chooses the ID, which is short enough to type.
type IncidentID string

// Step is the progress of an incident. Each step is in the ledger before it is
// acted on (P7).
type Step string

// The steps of an incident, in order.
const (
	StepSuspected  Step = "suspected"  // the host stopped responding on one path; Haven only observes
	StepConfirmed  Step = "confirmed"  // the verdict is actionable; the host takes no VMs from now on
	StepFencing    Step = "fencing"    // a power-off was decided
	StepProved     Step = "proved"     // the host is confirmed off, so its VMs may start elsewhere
	StepPlacing    Step = "placing"    // its VMs are being assigned to new hosts
	StepRestarting Step = "restarting" // every VM has a start order
	StepClosed     Step = "closed"     // nothing is left to do
)

// Hold is the reason why the recovery of a host or a VM is paused. It is zero if nothing is paused.
type Hold struct {
	Reason string    `json:"reason,omitempty"` // one of the Hold constants
	Detail string    `json:"detail,omitempty"` // the cause, for people
	Since  time.Time `json:"since,omitzero"`
	// Watchdog is the part of Detail that explains whether the host's watchdog can still provide a proof.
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
	HoldMassFailure    = "mass-failure"    // too many hosts are failing at once
	HoldStorageOutage  = "storage-outage"  // all hosts' heartbeats stopped at once
	HoldCap            = "power-down-cap"  // the power-off limit is reached
	HoldFenceBlocked   = "fence-blocked"   // no fence device confirmed the host off
	HoldNoDevice       = "no-fence-device" // the host has no fence device
	HoldContradiction  = "contradiction"   // a power-off reading and an advancing heartbeat
	HoldActionNone     = "action-none"     // the configured action is to do nothing
	HoldMigrating      = "migrating"       // the VM was last seen in migration
	HoldHostShutDown   = "host-shut-down"  // the VM went down with a host that shut down cleanly
	HoldMaybeElsewhere = "maybe-elsewhere" // a live host has not confirmed that the VM is absent there
	HoldCapacity       = "capacity"        // no host has room
	HoldNoHost         = "no-host"         // no host may run it
	HoldOrderUnknown   = "order-unknown"   // a start order was sent, and its result is unknown
	HoldRunsTwice      = "runs-twice"      // the VM was seen on two hosts, or another VM writes to its disk
	HoldDiskInUse      = "disk-in-use"     // the VM is not started, because another VM writes to its disk
	HoldStartFailed    = "start-failed"    // the VM's last start did not succeed, and is tried again
	HoldCrashes        = "vm-crashes"      // the VM has crashed again, and restarts after a pause
	HoldLocked         = "disk-locked"     // another process holds a lock on the VM's disks
	HoldStartAfter     = "start-after"     // it waits for other VMs to be ready, as its policy says
	HoldNeedsOperator  = "needs-operator"  // attempts are used up

	HoldOutdated = "outdated-definition" // the VM has, or seems to have, newer disks than its recorded definition

	HoldGeneration     = "generation"      // after a restore: the host has not reported yet
	HoldMaintenance    = "maintenance"     // an operator has the host in maintenance
	HoldStoppedRunning = "owner-unproved"  // the VM's host is not confirmed off, and has not reported the VM gone
	HoldNoQuorum       = "no-quorum"       // an agent sees half of the hosts or more, and no master
	HoldFlapping       = "flapping"        // the host became unhealthy too often, and is avoided for VMs
	HoldIdentity       = "wrong-device"    // a fence device seems to be another host's, or is distrusted
	HoldIOError        = "io-error"        // the VM is paused after a disk I/O error
	HoldGuestHung      = "guest-hung"      // the VM's guest is not responding
	HoldPaused         = "vm-paused"       // the VM is paused unexpectedly
	HoldRest           = "migration-rest"  // the VM runs elsewhere, and a paused copy remains on its owner
	HoldDumpWait       = "crash-dump-wait" // the power-off waits for a crash kernel to report
	HoldDump           = "crash-dump"      // the host reports a crash dump, without a proof
	HoldPlatform       = "cloud-manager"   // a cloud manager has not taken over the dead host's guests
	HoldLeaseExpired   = "lease-expired"   // the host runs, and its expired storage lease stalls its VMs
	HoldLeaseRevoked   = "lease-revoked"   // the host is back with a revoked storage lease, and resets itself
	HoldRelease        = "awaits-release"  // the host was fenced: it is given no VMs until it is released
)

// ProofKind is the means by which a host was confirmed off (P2).
type ProofKind string

// The kinds of proof.
const (
	ProofPowerOff ProofKind = "power-off" // a trusted BMC reported chassis power off, freshly and repeatedly
	ProofWatchdog ProofKind = "watchdog"  // the host's armed watchdog must have fired
	ProofDevice   ProofKind = "device"    // an external fence device verified it by its own status
	ProofOperator ProofKind = "operator"  // a named operator confirmed it
	ProofKdump    ProofKind = "kdump"     // the host runs its crash kernel
	ProofReboot   ProofKind = "reboot"    // a newer boot of the host registered: the old one is over
)

// ProofLease is the kind of proof that a host's storage lease has expired, and that its NFS sessions have ended.
// The host may still run, but cannot write in this boot.
const ProofLease ProofKind = "lease"

// ProofStorageCut is the kind of proof that a host is cut off from all writable disks of some VMs.
// It frees those VMs, and says nothing about the host or its other VMs.
const ProofStorageCut ProofKind = "storage-cut"

// The reasons of holds after a host was cut off from its storage.
const (
	HoldStorageCut = "storage-cut" // the host is cut off, or may have stale copies: it gets no VMs
	HoldNotCovered = "not-covered" // the cut of the VM's host is no proof for this VM
)

// Proof records that one boot of a host has ended, so that its VMs can safely start elsewhere.
// ProofStorageCut is the exception: it covers only some VMs.
type Proof struct {
	Kind     ProofKind  `json:"kind"`
	Host     HostID     `json:"host"`
	Boot     BootID     `json:"boot"`
	By       string     `json:"by"` // the host or operator that provided it
	At       time.Time  `json:"at"` // for display only
	Detail   string     `json:"detail,omitempty"`
	Evidence []Evidence `json:"evidence,omitempty"`
}

// PowerState is the chassis power state that a fence device reports.
type PowerState string

// The power states.
const (
	PowerUnknown PowerState = "unknown"
	PowerOn      PowerState = "on"
	PowerOff     PowerState = "off"
)

// FenceAction is an operation on a host's fence device.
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
