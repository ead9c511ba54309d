package ledger

// This file lists the levels that the code asks about. Newest is in newest.go, because a build tag
// replaces it. docs/dev/compatibility.md says how to add a level.

// firstLevel is the level at which every log begins, and that of an agent that reports none.
const firstLevel = 1

// MinLevel is the lowest level at which a master acts. The rules of lower levels only replay old logs.
const MinLevel = 7

// Level 2.
const (
	// absenceChecksumLevel is the level from which an order may have a checksum of the hosts that lack its
	// VM, in place of their list.
	absenceChecksumLevel = 2

	// offBootsLevel is the level from which the ledger keeps [Host.OffBoots].
	offBootsLevel = 2

	// trackUnprotectedLevel is the level that introduced [VM.Unprotected]: the ledger tracks an unprotected VM
	// while planned work migrates it or shuts it down.
	trackUnprotectedLevel = 2
)

// Level 3.
const (
	// cutLevel is the level from which VMs can be freed from a host that is not confirmed off.
	cutLevel = 3

	// darkLevel is the level from which a VM may get a new owner although an unresponsive ("dark") host
	// has not confirmed that it does not have the VM.
	darkLevel = 3

	// failbackLevel is the level that introduced failback: migrating a VM back after a host failure has
	// displaced it to another host. From this level, the ledger records displaced VMs, and policies have
	// the field failback.
	failbackLevel = 3

	// firmwareLevel is the level from which the ledger keeps what each VM requires of a host, and a copy
	// of its firmware state: its UEFI variables and TPM state.
	firmwareLevel = 3

	// guestsLevel is the level from which the ledger lists the disks of cloud managers' guests.
	guestsLevel = 3

	// joinLevel is the level from which the ledger holds invitations and the signer.
	joinLevel = 3

	// kdumpLevel is the level from which a crash kernel's message can be a proof.
	kdumpLevel = 3

	// outagesLevel is the level from which outages are recorded.
	outagesLevel = 3

	// platformLevel is the level from which cloud managers are asked to recover their guests.
	platformLevel = 3

	// quietRetryLevel is the ledger level from which retrying a blocked fence clears the incident's hold without
	// a timeline entry. An entry would suggest progress, although the host is still not confirmed off.
	quietRetryLevel = 3

	// removalLevel is the level from which a host that is alive can be removed.
	removalLevel = 3

	// sentOnlyLevel is the level from which an attempt that sent nothing does not count against the power-off limit.
	sentOnlyLevel = 3

	// settingsLevel is the level from which the ledger can hold the cluster's settings.
	settingsLevel = 3

	// staleLevel is the level from which the ledger records stale definitions: those that remain in a
	// host's libvirt after their VM has moved to another host.
	staleLevel = 3
)

// Level 4.
const (
	// claimLevel is the level from which the ledger records starts by hand before they happen.
	claimLevel = 4

	// failuresLevel is the level from which the ledger dates outages, and records outages of the whole
	// cluster and which messages were sent.
	failuresLevel = 4

	// firmwareHistoryLevel is the level from which replaced firmware state is kept.
	firmwareHistoryLevel = 4

	// historyLevel is the level from which the ledger keeps snapshot and checkpoint metadata.
	historyLevel = 4

	// impostorLevel is the level from which the ledger itself refuses a boot of another machine, and
	// helpers identify their machine in heartbeats.
	impostorLevel = 4

	// lockTestsLevel is the level from which the ledger knows how each host's storage locks can be released.
	lockTestsLevel = 4

	// networkLevel is the level from which the ledger has each VM's networks in full, the policy field
	// network_lost, and migrations with the cause MoveNetwork.
	networkLevel = 4

	// rebalanceLevel is the level from which VMs can be rebalanced.
	rebalanceLevel = 4

	// restoreTrustLevel is the level from which correcting the address of a fence device restores the trust in it.
	restoreTrustLevel = 4

	// revisionLevel is the level from which the ledger knows when a definition is outdated (P10), and
	// can replace that of a waiting VM.
	revisionLevel = 4

	// rewordedTextLevel is the level from which the second form of each sentence in text.go is written.
	rewordedTextLevel = 4

	// rolloutLevel is the level from which the ledger records cluster shutdowns and rolls.
	rolloutLevel = 4

	// stoppedLevel is the level from which the ledger records the stopped VMs of a failed host.
	stoppedLevel = 4
)

// Level 5.
const (
	// joinShutdownLevel is the level from which a cluster shutdown includes hosts that boot during it.
	joinShutdownLevel = 5

	// lifecycleLevel is the level from which operators shut VMs down, move stopped ones, and start those
	// whose host is alive.
	lifecycleLevel = 5

	// policyMigrationLevel is the level from which audit entries have a PolicyMigration.
	policyMigrationLevel = 5

	// revocationLevel is the level from which the ledger holds revocations and the origins of tokens.
	revocationLevel = 5

	// silentLevel is the level from which a VM may start on its last host without an answer from a host
	// that is alive.
	silentLevel = 5
)

// Level 6.
const (
	// peakLevel is the level from which the ledger records Host.PeakMiB.
	peakLevel = 6

	// powerEventsLevel is the level from which an incident records whether its power-off was sent, the
	// outage of its host's BMC, and why the host stays off.
	powerEventsLevel = 6

	// trustRequestLevel is the level from which an operator's trust in fence devices can take effect later.
	trustRequestLevel = 6
)

// Level 7.
const (
	// arrivalLevel is the level from which the ledger records a VM's disks on a host that is not yet its owner.
	arrivalLevel = 7

	// givenUpMigrationLevel is the level from which the migration of a VM that may run outside the cluster can end.
	givenUpMigrationLevel = 7

	// leaseLevel is the level from which hosts declare storage leases. From this level on, every agent knows the
	// setting fencing.lease.
	leaseLevel = 7
)

// Level 8.
const (
	// auditClassLevel is the level from which each audit.Class has its own limit in the audit log.
	auditClassLevel = 8

	// BMCOutageEndLevel is the level from which an incident forgets a BMC's outage that its host has outlived.
	BMCOutageEndLevel = 8

	// DeletedVMsLevel is the level from which every master can tell that a VM was deleted, and what is kept of it ends.
	DeletedVMsLevel = 8

	// DrainLevel is the level from which a host stays protected while its maintenance migrates its VMs away.
	DrainLevel = 8

	// EvidenceLevel is the level from which the ledger records running block copies, images that a dead host had not
	// locked, and when firmware state was read. From this level on, every start is checked, however old the VM's record is.
	EvidenceLevel = 8

	// GuestStatusLevel is the level from which the ledger has each guest's usual traffic, and whether it works after a move.
	GuestStatusLevel = 8

	// HardwareLevel is the level from which the ledger has the faults of the hosts' parts, and every agent knows the
	// setting response.hardware.action.
	HardwareLevel = 8

	// LastHeartbeatLevel is the level from which a VM can be FreedByHostShutdown.
	LastHeartbeatLevel = 8

	// lateShutdownLevel is the level from which the ledger records the guests that were still shutting down when
	// planned work ended.
	lateShutdownLevel = 8

	// NFSLookupLevel is the level from which the ledger records which voters have found a host's NFS client.
	NFSLookupLevel = 8

	// OutageRangeLevel is the level from which an outage has two beginnings, unprotected VMs have outages too, and an
	// incident keeps its cause.
	OutageRangeLevel = 8

	// PulledPlugLevel is the level from which every agent knows the setting fencing.pulled_plug. Below it an upgrade is
	// under way, and an operator cannot accept a pulled plug yet.
	PulledPlugLevel = 8

	// stopWaitingLevel is the level from which StopVM also cancels the restart of a VM that has gone down.
	stopWaitingLevel = 8

	// RecordedLevel is the level from which the ledger has the definitions of unprotected VMs, and an operator can
	// have a VM started that Haven would not start by itself.
	RecordedLevel = 8

	// RulesLevel is the level from which overrides follow their VMs' names, and many can be replaced at once.
	RulesLevel = 8

	// savedMemoryLevel is the level from which a start order may resume saved memory.
	savedMemoryLevel = 8

	// sentOnLevel is the level from which only an operator retries a VM whose host died during one of Haven's migrations.
	sentOnLevel = 8

	// StartOnLevel is the level from which an operator can name the host on which a VM starts.
	StartOnLevel = 8

	// WaitForGuestsLevel is the level from which a cluster shutdown can wait for its guests without a timeout.
	WaitForGuestsLevel = 8
)
