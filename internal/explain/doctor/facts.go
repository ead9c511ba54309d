package doctor

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// Facts is one host's report about itself. A value that could not be determined is left zero, and is
// not treated as a problem unless an error is reported with it.
type Facts struct {
	Host    haven.HostID `json:"host"`
	Version string       `json:"version"`
	// Agent is set if the host's agent collected the facts. Otherwise havend --examine did, and NoAgent is
	// the reason why the agent did not answer.
	Agent   bool   `json:"agent"`
	NoAgent string `json:"no_agent,omitempty"`

	Config       Config        `json:"config"`
	Clock        Clock         `json:"clock"`
	Certificates []Certificate `json:"certificates,omitempty"`
	// GossipKey identifies the key with which the host encrypts gossip.
	GossipKey string     `json:"gossip_key,omitempty"`
	Data      Volume     `json:"data"`
	Reach     []Reach    `json:"reach,omitempty"`
	Stores    []Store    `json:"stores,omitempty"`
	Disks     []DiskDir  `json:"disks,omitempty"`
	VMs       *VMManager `json:"vms,omitempty"` // nil on a witness
	Watchdog  Watchdog   `json:"watchdog"`
	Boot      Boot       `json:"boot"`
	System    System     `json:"system,omitzero"`
	Guard     Guard      `json:"start_guard,omitzero"`
	Networks  []Network  `json:"networks,omitempty"`
	Traits    Traits     `json:"traits,omitzero"`
	// Lease is the state of the storage lease in the agent. It is nil if no agent runs, or the lease is off.
	Lease *client.LeaseView `json:"lease,omitempty"`
	// Locks lists the storage on which the host's protected VMs hold locks. ListsLocks is false if the
	// agent is too old to report that; Locks is then derived from Disks.
	Locks      []LockPlace `json:"locks,omitempty"`
	ListsLocks bool        `json:"lists_locks,omitempty"`
}

// Config is the host's configuration.
type Config struct {
	File     string    `json:"file,omitempty"`
	Problems []Problem `json:"problems,omitempty"` // the agent cannot start with these
	Warnings []Problem `json:"warnings,omitempty"`
	// SettingsInLedger is set if the settings come from the ledger.
	SettingsInLedger bool `json:"managed,omitempty"`
	// LeastSilence is the shortest silence that the cluster's timings allow for the fast watchdog. It is zero if unknown.
	LeastSilence time.Duration `json:"least_silence,omitempty"`
	// KeysAwaitingRestart are the keys that were changed in the file since the agent started.
	KeysAwaitingRestart []string `json:"waiting,omitempty"`
	// Settings is zero on a host that is configured by its file.
	Settings Settings `json:"settings,omitzero"`
	// SectionFingerprints has a fingerprint of each part that must be the same on all hosts.
	SectionFingerprints map[string]string `json:"shared,omitempty"`
	Hosts               []Member          `json:"hosts,omitempty"`
	FenceAction         FenceAction       `json:"fence_action,omitzero"`
	Lease               LeaseSetting      `json:"lease,omitzero"`
	// Notifies is whether a notification target is set.
	Notifies haven.Tri `json:"notifies,omitzero"`
	// MissingAddress is the host's configured address when no interface of the host has it.
	MissingAddress string `json:"foreign,omitempty"`
	// CandidateAddresses has the host's addresses that could take the place of MissingAddress.
	CandidateAddresses []string `json:"instead,omitempty"`
	// MissingOtherAddresses lists the entries of other_addresses that no interface has.
	MissingOtherAddresses []string `json:"foreign_others,omitempty"`
}

// Problem is an error or a warning about the configuration.
type Problem struct {
	At     string `json:"at"` // file, line and key
	What   string `json:"what"`
	Advice string `json:"do,omitempty"`
}

// Member is a configured host.
type Member struct {
	Host haven.HostID `json:"host"`
	Role haven.Role   `json:"role"`
	Zone string       `json:"zone,omitempty"`
}

// Clock is the state of the host's clock, as the kernel reports it.
type Clock struct {
	Synchronised haven.Tri `json:"synchronised"`
}

// Certificate describes a certificate in a file that the configuration refers to.
type Certificate struct {
	File      string    `json:"file"`
	Subject   string    `json:"of"` // its subject, for display
	ExpiresAt time.Time `json:"ends,omitzero"`
	Error     string    `json:"error,omitempty"`
}

// Volume is the size and free space of the file system that holds a path.
type Volume struct {
	Path     string `json:"path,omitempty"`
	FreeMiB  uint64 `json:"free_mib,omitempty"`
	TotalMiB uint64 `json:"total_mib,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Answer is the result of probing a port.
type Answer string

// The results of a probe.
const (
	AnswerNone    Answer = ""        // not tried
	AnswerOpen    Answer = "open"    // the expected service answered
	AnswerRefused Answer = "refused" // the host is up, but nothing listens on the port
	AnswerSilent  Answer = "silent"  // no response
	AnswerWrong   Answer = "wrong"   // something other than that host's agent answered
)

// Reach holds the results of probing another host's ports.
type Reach struct {
	To haven.HostID `json:"to"`
	// API is for the port of the API and Raft. GossipTCP and GossipUDP are for the gossip port.
	API       Answer `json:"api,omitempty"`
	GossipTCP Answer `json:"gossip_tcp,omitempty"`
	GossipUDP Answer `json:"gossip_udp,omitempty"`
	Why       string `json:"why,omitempty"` // the details of an AnswerWrong
	// Helper is the result for the other host's haven-helper, and HelperWhy the error, if any.
	Helper    Answer `json:"helper,omitempty"`
	HelperWhy string `json:"helper_why,omitempty"`
	// LostAddresses lists the addresses at which the host does not answer, if it answers at another.
	LostAddresses []string `json:"lost_addresses,omitempty"`
}

// Mount is an entry of the kernel's mount table.
type Mount struct {
	Point   string   `json:"point"`
	Type    string   `json:"type"`
	Options []string `json:"options,omitempty"`
	// Lease is the lease time of the NFSv4 server, or 0 if it is unknown.
	Lease client.Millis `json:"lease_ms,omitempty"`
}

// Store is the state of a heartbeat store, as seen from the host.
type Store struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	Place string `json:"place"`
	Error string `json:"error,omitempty"`
	// Stale is set if the Error is a stale file handle.
	Stale bool `json:"stale,omitempty"`
	// OwnedByQEMU is set if the store is a directory that belongs to QEMU's user.
	OwnedByQEMU bool `json:"owned_by_qemu,omitempty"`
	// HungFor is how long the store has not answered.
	HungFor client.Millis `json:"hung_ms,omitempty"`
	Read    client.Millis `json:"read_ms,omitempty"`  // duration of the last read
	Write   client.Millis `json:"write_ms,omitempty"` // duration of the last write
	// Limit is the configured timeout for one operation.
	Limit client.Millis `json:"limit_ms,omitempty"`
	Mount *Mount        `json:"mount,omitempty"` // set if the store is a directory
}

// DiskDir is a file system with disks of the host's VMs.
type DiskDir struct {
	Mount Mount    `json:"mount"`
	VMs   []string `json:"vms"` // the names of some of these VMs
}

// VMManager is the state of libvirt on the host.
type VMManager struct {
	Error string        `json:"error,omitempty"`
	Took  client.Millis `json:"took_ms,omitempty"`
	// Autostart are protected VMs that libvirt would start by itself.
	Autostart []string `json:"autostart,omitempty"`
	// LockManager is lock_manager of qemu.conf; empty when it is not set.
	LockManager string `json:"locks,omitempty"`
	// BlockDeviceVMs are VMs with disks that are block devices.
	BlockDeviceVMs []string `json:"devices,omitempty"`
	// Inherited lists the VMs that can move to another host, and take something from their host.
	Inherited []Inheritance `json:"inherited,omitempty"`
	// Writes is the storage that protected VMs write to.
	Writes []WritePlace `json:"writes,omitempty"`
	// QEMU and Libvirt are version numbers.
	QEMU    string `json:"qemu,omitempty"`
	Libvirt string `json:"libvirt,omitempty"`
}

// Boot describes the systemd units that affect VMs when the host boots or shuts down.
type Boot struct {
	// GateEnabled says whether haven-gate.service is enabled.
	GateEnabled haven.Tri `json:"gate"`
	// UnguardedDataDir is the agent's data directory when that unit does not name it.
	UnguardedDataDir string `json:"unguarded,omitempty"`
	// LibvirtGuestsEnabled says whether libvirt-guests.service is enabled. OnShutdown is its ON_SHUTDOWN setting:
	// suspend or shutdown.
	LibvirtGuestsEnabled haven.Tri `json:"guests"`
	OnShutdown           string    `json:"on_shutdown,omitempty"`
	// AutoShutdown says whether qemu.conf has libvirt's own daemon stop the guests.
	AutoShutdown haven.Tri `json:"auto_shutdown,omitempty"`
	// DisabledUnits are those of Haven's services that systemd does not start at boot.
	DisabledUnits []string `json:"disabled_units,omitempty"`
	// TransientNetworks are the active libvirt networks that have no stored definition.
	TransientNetworks []string `json:"transient_networks,omitempty"`
}

// Watchdog is the host's watchdog.
type Watchdog struct {
	// LeftOut is set if the cluster has a watchdog, and a setting of this host switches it off.
	LeftOut bool `json:"left_out,omitempty"`

	// Configured is the device that the agent is to use; empty for none.
	Configured string `json:"configured,omitempty"`
	// Present lists the watchdog devices that the host has.
	Present []string `json:"present,omitempty"`
	// Unusable is why "device: auto" finds no device; empty if it finds one.
	Unusable string `json:"unusable,omitempty"`
	// View is the watchdog's state in the agent, or nil if no agent runs.
	View *client.WatchdogView `json:"view,omitempty"`
	// Users lists other programs that have a watchdog device open.
	Users []string `json:"users,omitempty"`
	// SeparateLinks is set if a store is known to be reached through other physical ports than the other hosts.
	SeparateLinks bool `json:"separate_links,omitempty"`
	// Virtual is set if the host is a virtual machine, whose watchdog stops counting while it is paused.
	Virtual bool `json:"virtual,omitempty"`
}

// Devices holds the state of one host's fence devices, as seen from the examining host.
type Devices struct {
	Host    haven.HostID          `json:"host"`
	Devices []client.DeviceStatus `json:"devices"`
}

// Offset is how far a host's clock is ahead of the examining host's, give or take Margin.
type Offset struct {
	Host   haven.HostID  `json:"host"`
	Ahead  time.Duration `json:"ahead_ns"`
	Margin time.Duration `json:"margin_ns"`
}

// SilentHost is a host that did not answer the request for its facts.
type SilentHost struct {
	Host haven.HostID `json:"host"`
	Why  string       `json:"why"`
}

// Collected is the input of [Examine]: everything that was collected from the hosts.
type Collected struct {
	// By is the examining host, which queried the others. Now is the time on its clock.
	By  haven.HostID `json:"by"`
	Now time.Time    `json:"now"`
	// LocalOnly is set if only this host was examined, because its agent is not running.
	LocalOnly   bool         `json:"alone,omitempty"`
	Facts       []Facts      `json:"facts"`
	SilentHosts []SilentHost `json:"silent,omitempty"`
	Clocks      []Offset     `json:"clocks,omitempty"`
	Devices     []Devices    `json:"devices,omitempty"`
	Cluster     Cluster      `json:"cluster"`
	// LockTests are the results of locking between hosts.
	LockTests []LockTest `json:"lock_tests,omitempty"`
}

// Cluster holds the cluster-wide facts, which come from the ledger and the master.
type Cluster struct {
	// Master is empty if no master is known. Why then gives the reason, if that is known.
	Master haven.HostID `json:"master,omitempty"`
	Why    string       `json:"why,omitempty"`
	// Voters are the hosts that elect the master.
	Voters []haven.HostID `json:"voters,omitempty"`
	// MissingVoters are the unreachable voters, if too few are left for a quorum. If no voter is known,
	// they are all unreachable hosts.
	MissingVoters []haven.HostID `json:"missing_voters,omitempty"`
	// StoreVote describes the store that casts the third vote in a cluster of two hosts. DurableStores is
	// the setting heartbeat.durable_stores.
	StoreVote     client.StoreVote `json:"store_vote,omitzero"`
	DurableStores []string         `json:"durable_stores,omitempty"`
	// Disarmed says who switched recovery off; empty while it is on.
	Disarmed string           `json:"disarmed,omitempty"`
	Capacity *client.Capacity `json:"capacity,omitempty"`
	// Readiness is nil if the master did not report it.
	Readiness *client.Readiness `json:"readiness,omitempty"`
	// FailingGuests are the VMs whose guests do not work, according to the master.
	FailingGuests []client.VM `json:"failing_guests,omitempty"`
}
