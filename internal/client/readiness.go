package client

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Readiness says whether VMs would be restarted if a host failed now.
type Readiness struct {
	// State is the readiness for any failure of one host, except for a pulled plug that the operator has accepted.
	State ReadinessState `json:"state"`
	// Summary is the answer in one sentence, with the most serious problem.
	Summary string `json:"summary"`
	// Problems are sorted by level, the most serious first.
	Problems []ReadinessProblem `json:"problems,omitempty"`
	// Hosts are the hypervisors that are in service.
	Hosts []HostReadiness `json:"hosts,omitempty"`
}

// ReadyOnlyForHangs reports whether the cluster is ready, but a total power loss of some host would need a person.
// The operator has then accepted that, or an upgrade is under way.
func (r Readiness) ReadyOnlyForHangs() bool {
	return r.State == ReadinessReady && slices.ContainsFunc(r.Hosts, func(h HostReadiness) bool { return h.PowerLoss.Recovers == haven.No })
}

// FailsForPulledPlug reports whether a total power loss of some host would need a person, and that is not accepted.
func (r Readiness) FailsForPulledPlug() bool {
	return slices.ContainsFunc(r.Problems, func(p ReadinessProblem) bool { return p.Cause == CausePowerLoss && p.Level == LevelBlocking })
}

// ReadinessState is the answer for the whole cluster.
type ReadinessState string

// The states of readiness.
const (
	ReadinessReady    ReadinessState = "ready"
	ReadinessNotReady ReadinessState = "not-ready"
	ReadinessUnknown  ReadinessState = "unknown" // there is no master, or its checks are still running
)

// HostReadiness says what would become of one host's VMs.
type HostReadiness struct {
	Host haven.HostID `json:"host"`
	VMs  int          `json:"vms"` // protected VMs that are to run there
	// Hang is for a host that stops responding while its fence devices still have power.
	Hang FailureOutcome `json:"hang"`
	// PowerLoss is for a host that loses power together with its BMC.
	PowerLoss FailureOutcome `json:"power_loss"`
}

// FailureOutcome says whether all VMs would be restarted without a person, and if not, why.
type FailureOutcome struct {
	Recovers haven.Tri `json:"recovers"`
	Causes   []Cause   `json:"causes,omitempty"`
}

// ReadinessProblem is one finding and its fix.
type ReadinessProblem struct {
	Cause Cause        `json:"cause"`
	Level ProblemLevel `json:"level"`
	// Hosts are where the fault is; empty when it is in no single host.
	Hosts  []haven.HostID `json:"hosts,omitempty"`
	Detail string         `json:"detail"`
	Fix    string         `json:"fix,omitempty"`
}

// namedHosts is how many hosts a problem's text names.
const namedHosts = 5

// Text is the detail, preceded by the hosts that it is about.
func (p ReadinessProblem) Text() string {
	if len(p.Hosts) == 0 {
		return p.Detail
	}
	return plain.JoinAtMost(p.Hosts, namedHosts) + ": " + p.Detail
}

// ProblemLevel says how serious a problem is.
type ProblemLevel string

// The levels of problems.
const (
	LevelBlocking ProblemLevel = "blocking" // it prevents a recovery
	LevelPending  ProblemLevel = "pending"  // a check has no result yet
	LevelWarning  ProblemLevel = "warning"  // VMs are restarted all the same, or the operator has accepted it
)

// Cause is a stable code for a kind of problem. New ones may be added.
type Cause string

// NeverStopsRoll reports whether a cause is a lasting weakness of the site, which a roll or an upgrade does not make
// worse. It fails the check, but a roll only lists it as a risk. During the upgrade to ledger level 8 it is a warning.
func (c Cause) NeverStopsRoll() bool {
	return slices.Contains([]Cause{
		CauseRootNotSquashed,
		CauseTPMDeletable,
		CauseHeartbeatFull,
		CauseOverlaySearch,
		CauseDefinitionNotRecorded,
		CausePowerLoss,
		CauseHungShutdown,
		CauseStartGuard,
		CausePlatformCapacity,
		CauseStorageServer,
	}, c)
}

// Causes that concern every host.
const (
	CauseNoMaster           Cause = "no-master"
	CauseStarting           Cause = "starting"
	CauseShutdown           Cause = "cluster-shutdown"
	CauseDisarmed           Cause = "disarmed"
	CauseSafetyLimit        Cause = "safety-limit"
	CauseNoQuorum           Cause = "no-quorum"
	CauseSecondMaster       Cause = "second-master"
	CauseImpostor           Cause = "host-impostor"
	CauseConfigDiffers      Cause = "config-differs"
	CauseHostNotConfigured  Cause = "host-not-configured"
	CauseHostSilent         Cause = "host-silent"
	CauseLibvirtDown        Cause = "libvirt-down"
	CauseStartGuard         Cause = "start-guard-inactive"
	CauseConfigBroken       Cause = "config-broken"
	CauseCertificateExpired Cause = "certificate-expired"
	CauseDataDiskFull       Cause = "data-disk-full"
	CausePathLost           Cause = "path-lost"
	CauseDataDiskLow        Cause = "data-disk-low"
	CauseSharedDirectory    Cause = "directory-not-local"
	CauseAddressMissing     Cause = "address-missing"
	CauseRootNotSquashed    Cause = "root-not-squashed"
	CauseTPMDeletable       Cause = "tpm-state-deletable"
	CauseMTU                Cause = "mtu-mismatch"
	CauseNoStore            Cause = "no-store"
)

// Causes that concern a host's storage or helper.
const (
	CauseVMStorage       Cause = "vm-storage-fails"
	CauseStorageUnusable Cause = "storage-unusable"
	CauseOverlaySearch   Cause = "overlay-search-unfinished"
	CauseStorageServer   Cause = "host-serves-storage"
	CauseStoreMirrored   Cause = "store-mirrored"
	CauseStoreUnusable   Cause = "store-unusable"
	CauseHelperDown      Cause = "helper-down"
	CauseUnreliable      Cause = "connection-unreliable"
)

// Causes that concern Ceph's daemons on a host.
const (
	CauseCephNeedsHost  Cause = "ceph-needs-host"
	CauseCephRecovering Cause = "ceph-recovering"
	CauseCephUnknown    Cause = "ceph-unknown"
)

// AboutCeph reports whether the cause concerns Ceph's daemons on a host.
func (c Cause) AboutCeph() bool {
	return c == CauseCephNeedsHost || c == CauseCephRecovering || c == CauseCephUnknown
}

// Causes that concern the guests' networks.
const (
	CauseVMNetwork       Cause = "vm-network-down"
	CauseNetworkDown     Cause = "guest-network-down"
	CauseNoNetworkTarget Cause = "no-host-with-network"
	CauseNetworkUnheard  Cause = "network-probe-silent"
	CauseNetworkLocal    Cause = "network-local-to-host"
	CauseGuestWasCutOff  Cause = "guest-was-cut-off"
)

// Causes that concern a cloud manager.
const (
	CausePlatformLogin      Cause = "platform-login"
	CausePlatformHost       Cause = "platform-host-name"
	CausePlatformCompetes   Cause = "platform-competing-ha"
	CausePlatformCapacity   Cause = "platform-capacity"
	CausePlatformImageDisks Cause = "platform-image-disks"
	CausePlatformMarked     Cause = "platform-marked-down"
)

// Causes that concern the failure of one host.
const (
	CauseQuorum                Cause = "quorum-at-risk"
	CauseMaintenance           Cause = "maintenance"
	CauseFencingOff            Cause = "fencing-off"
	CauseNoFenceDevice         Cause = "no-fence-device"
	CauseFenceDevice           Cause = "fence-device-fails"
	CauseRouterVM              Cause = "next-hop-is-vm"
	CauseFenceUntrusted        Cause = "fence-device-untrusted"
	CauseFenceUntested         Cause = "fence-device-untested"
	CausePowerDownLimit        Cause = "power-down-limit"
	CauseNotCovered            Cause = "not-covered-by-storage-cut"
	CauseNoCapacity            Cause = "no-capacity"
	CauseAutostartLost         Cause = "autostart-lost"
	CauseOvercommitted         Cause = "memory-overcommitted"
	CauseVMStorageLow          Cause = "vm-storage-low"
	CauseSmallReserve          Cause = "memory-reserve-too-small"
	CauseStartCondition        Cause = "start-condition-fails"
	CauseNoSuitableHost        Cause = "no-suitable-host"
	CauseDisksStayLocked       Cause = "disks-stay-locked"
	CauseInterrupted           Cause = "migration-interrupted"
	CauseBlockCopy             Cause = "block-copy-running"
	CauseHeartbeatFull         Cause = "heartbeat-full"
	CauseDefinitionNotRecorded Cause = "definition-not-recorded"
	CauseVMsUnchecked          Cause = "vms-unchecked"
	CauseLockRelease           Cause = "lock-release"
	CauseNoLease               Cause = "no-storage-lease"
	CausePowerLoss             Cause = "power-loss-needs-operator"
	CauseHungShutdown          Cause = "hung-shutdown-needs-operator"
)
