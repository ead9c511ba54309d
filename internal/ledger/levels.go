package ledger

// This file lists what each level of the ledger introduced. Newest is in newest.go, because a build tag
// replaces it. docs/dev/compatibility.md says how to add a level.

// firstLevel is the level of a new ledger, and of an agent that reports none.
const firstLevel = 1

// Level 2.
const (
	// absenceChecksumLevel is the level from which an order may have a checksum of the hosts that lack its
	// VM, in place of their list.
	absenceChecksumLevel = 2

	// OffBootsLevel is the level from which the ledger keeps [Host.OffBoots].
	OffBootsLevel = 2

	// trackUnprotectedLevel is the level that introduced [VM.Unprotected]: the ledger tracks an unprotected VM
	// while planned work migrates it or shuts it down.
	trackUnprotectedLevel = 2
)

// Level 3.
const (
	// CutLevel is the level from which VMs can be freed from a host that is not confirmed off.
	CutLevel = 3

	// DarkLevel is the level from which a VM may get a new owner although an unresponsive ("dark") host
	// has not confirmed that it does not have the VM.
	DarkLevel = 3

	// FailbackLevel is the level that introduced failback: migrating a VM back after a host failure has
	// displaced it to another host. From this level, the ledger records displaced VMs, and policies have
	// the field failback.
	FailbackLevel = 3

	// FirmwareLevel is the level from which the ledger keeps what each VM requires of a host, and a copy
	// of its firmware state: its UEFI variables and TPM state.
	FirmwareLevel = 3

	// GuestsLevel is the level from which the ledger lists the disks of cloud managers' guests.
	GuestsLevel = 3

	// JoinLevel is the level from which the ledger holds invitations and the signer.
	JoinLevel = 3

	// KdumpLevel is the level from which a crash kernel's message can be a proof.
	KdumpLevel = 3

	// OutagesLevel is the level from which outages are recorded.
	OutagesLevel = 3

	// PlatformLevel is the level from which cloud managers are asked to recover their guests.
	PlatformLevel = 3

	// quietRetryLevel is the ledger level from which retrying a blocked fence clears the incident's hold without
	// a timeline entry. An entry would suggest progress, although the host is still not confirmed off.
	quietRetryLevel = 3

	// RemovalLevel is the level from which a host that is alive can be removed.
	RemovalLevel = 3

	// sentOnlyLevel is the level from which an attempt that sent nothing does not count against the power-off limit.
	sentOnlyLevel = 3

	// SettingsLevel is the level from which the ledger can hold the cluster's settings.
	SettingsLevel = 3

	// StaleLevel is the level from which the ledger records stale definitions: those that remain in a
	// host's libvirt after their VM has moved to another host.
	StaleLevel = 3
)

// Level 4.
const (
	// ClaimLevel is the level from which the ledger records starts by hand before they happen.
	ClaimLevel = 4

	// FailuresLevel is the level from which the ledger dates outages, and records outages of the whole
	// cluster and which messages were sent.
	FailuresLevel = 4

	// FirmwareHistoryLevel is the level from which replaced firmware state is kept.
	FirmwareHistoryLevel = 4

	// HistoryLevel is the level from which the ledger keeps snapshot and checkpoint metadata.
	HistoryLevel = 4

	// ImpostorLevel is the level from which the ledger itself refuses a boot of another machine, and
	// helpers identify their machine in heartbeats.
	ImpostorLevel = 4

	// internalLBLevel is the level from which every master can recover CloudStack's internal load balancers.
	internalLBLevel = 4

	// LockTestsLevel is the level from which the ledger knows how each host's storage locks can be released.
	LockTestsLevel = 4

	// NetworkLevel is the level from which the ledger has each VM's networks in full, the policy field
	// network_lost, and migrations with the cause MoveNetwork.
	NetworkLevel = 4

	// ReaddressLevel is the level from which all agents support a change of a host's first (main) address.
	ReaddressLevel = 4

	// RebalanceLevel is the level from which VMs can be rebalanced.
	RebalanceLevel = 4

	// restoreTrustLevel is the level from which correcting the address of a fence device restores the trust in it.
	restoreTrustLevel = 4

	// RevisionLevel is the level from which the ledger knows when a definition is outdated (P10), and
	// can replace that of a waiting VM.
	RevisionLevel = 4

	// rewordedTextLevel is the level from which the second form of each sentence in text.go is written.
	rewordedTextLevel = 4

	// RolloutLevel is the level from which the ledger records cluster shutdowns and rolls.
	RolloutLevel = 4

	// stoppedLevel is the level from which the ledger records the stopped VMs of a failed host.
	stoppedLevel = 4

	// StoreVoteLevel is the level from which every agent knows a store as a voter.
	StoreVoteLevel = 4

	// WritersLevel is the level from which the ledger records VMs' writable disks, and the writer in a hold.
	WritersLevel = 4
)

// Level 5.
const (
	// JoinShutdownLevel is the level from which a cluster shutdown includes hosts that boot during it.
	JoinShutdownLevel = 5

	// LifecycleLevel is the level from which operators shut VMs down, move stopped ones, and start those
	// whose host is alive.
	LifecycleLevel = 5

	// policyMigrationLevel is the level from which audit entries have a PolicyMigration.
	policyMigrationLevel = 5

	// ResumeLevel is the level from which all agents accept an order to resume a paused guest and shut it down.
	ResumeLevel = 5

	// RevocationLevel is the level from which the ledger holds revocations and the origins of tokens.
	RevocationLevel = 5

	// SilentLevel is the level from which a VM may start on its last host without an answer from a host
	// that is alive.
	SilentLevel = 5

	// UnsafeServersLevel is the level from which hosts learn of the NFS servers that failed another host's safety test.
	UnsafeServersLevel = 5
)

// Level 6.
const (
	// LateEditLevel is the level from which a start order names the definition that it may replace on its target.
	LateEditLevel = 6

	// NFSSetupLevel is the level that 'haven nfs setup' requires. From this level on, no host can be downgraded
	// to a version that would reject the new fence device's settings.
	NFSSetupLevel = 6

	// peakLevel is the level from which the ledger records Host.PeakMiB.
	peakLevel = 6

	// PowerEventsLevel is the level from which an incident records whether its power-off was sent, the
	// outage of its host's BMC, and why the host stays off.
	PowerEventsLevel = 6

	// TrustRequestLevel is the level from which an operator's trust in fence devices can take effect later.
	TrustRequestLevel = 6
)

// Level 7.
const (
	// ArrivalLevel is the level from which the ledger records a VM's disks on a host that is not yet its owner.
	ArrivalLevel = 7

	// givenUpMigrationLevel is the level from which the migration of a VM that may run outside the cluster can end.
	givenUpMigrationLevel = 7

	// LeaseLevel is the level from which hosts declare storage leases. From this level on, every agent knows the
	// setting fencing.lease.
	LeaseLevel = 7

	// WebhookProxyLevel is the level from which every agent knows the setting proxy_file of a webhook.
	WebhookProxyLevel = 7
)

// Level 8.
const (
	// BMCOutageEndLevel is the level from which an incident forgets a BMC's outage that its host has outlived.
	BMCOutageEndLevel = 8

	// DrainLevel is the level from which a host stays protected while its maintenance migrates its VMs away.
	DrainLevel = 8

	// EvidenceLevel is the level from which the ledger records running block copies, images that a dead host had not
	// locked, and when firmware state was read. From this level on, every start is checked, however old the VM's record is.
	EvidenceLevel = 8

	// LastHeartbeatLevel is the level from which a VM can be FreedByHostShutdown.
	LastHeartbeatLevel = 8

	// lateShutdownLevel is the level from which the ledger records the guests that were still shutting down when
	// planned work ended.
	lateShutdownLevel = 8

	// NFSLookupLevel is the level from which the ledger records which voters have found a host's NFS client.
	NFSLookupLevel = 8

	// PulledPlugLevel is the level from which every agent knows the setting fencing.pulled_plug. Below it an upgrade is
	// under way, and an operator cannot accept a pulled plug yet.
	PulledPlugLevel = 8

	// savedMemoryLevel is the level from which a start order may resume saved memory.
	savedMemoryLevel = 8

	// sentOnLevel is the level from which only an operator retries a VM whose host died during one of Haven's migrations.
	sentOnLevel = 8

	// WaitForGuestsLevel is the level from which a cluster shutdown can wait for its guests without a timeout.
	WaitForGuestsLevel = 8
)
