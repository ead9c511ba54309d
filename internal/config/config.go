package config

import (
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Config is a complete, validated configuration with all defaults filled in. It must not be modified
// after loading. docs/reference/configuration.md describes each value; the comments here add only what
// Go callers need.
type Config struct {
	Cluster         string
	DataDir         string
	BootstrapExpect int // 0 if it is not set; see HostsToBootstrap
	Log             Log
	Gossip          Gossip
	API             API
	Raft            Raft
	Libvirt         Libvirt
	Helper          Helper
	Heartbeat       Heartbeat
	Detection       Detection
	Fencing         Fencing
	// FenceWithoutStore allows the verdict "failed" on evidence from the network and the helper alone, if
	// no store is configured.
	FenceWithoutStore bool
	Restart           Restart
	LockRelease       []LockRelease
	Platform          Platform
	Migration         Migration
	Response          Response
	Holds             Holds
	Recorder          Recorder
	Notify            Notify
	Hosts             map[haven.HostID]Host
	// AllowedPrograms lists the programs that the cluster's settings may make this host run; see AllowsDevice.
	AllowedPrograms []string
	// Peers are agents from which a host without a cache fetches the settings.
	Peers []netip.Addr

	// Warnings lists the settings that are valid but questionable.
	Warnings []Problem

	src *source // for problems that are found later, by CheckFiles

	// Live sets these where the values in force differ from the configured ones.
	configured          *Config
	transition          *Transition
	keysAwaitingRestart []string
}

// Log configures the agent's log.
type Log struct {
	Level  string // debug, info, warn or error
	Format string // text or json
}

// Gossip is the membership layer on the management network.
type Gossip struct {
	Port                int // UDP and TCP
	KeyFile             string
	ProbeInterval       time.Duration
	ProbeTimeout        time.Duration
	SuspicionMultiplier int
	Interval            time.Duration
	PushPullInterval    time.Duration
	RejoinInterval      time.Duration
}

// API configures the port that HTTPS and Raft share, and the local socket.
type API struct {
	Port     int
	CAFile   string
	CertFile string
	KeyFile  string
	Socket   string
}

// Raft holds the Raft timeouts.
type Raft struct {
	Heartbeat time.Duration
	Election  time.Duration
	Lease     time.Duration
	Commit    time.Duration
}

// Libvirt configures the connection to libvirt.
type Libvirt struct {
	Socket string
}

// Helper configures the HTTP server of haven-helper.
type Helper struct {
	Port         int
	CertFile     string
	KeyFile      string
	Username     string
	PasswordFile string
	// Plain means HTTP without TLS.
	Plain bool
}

// Heartbeat configures the heartbeats on shared storage.
type Heartbeat struct {
	Interval   time.Duration
	StaleAfter time.Duration
	IOTimeout  time.Duration
	Stores     []Store
	// DurableStores names the stores that the operator declares never to lose an acknowledged write.
	DurableStores []string `json:",omitempty"`
}

// Detection holds the timeouts and thresholds of failure detection.
type Detection struct {
	Profile          Profile
	ReportInterval   time.Duration
	SuspectAfter     time.Duration
	Silence          time.Duration
	Rounds           int
	RoundInterval    time.Duration
	ProbeTimeout     time.Duration
	ProbeCount       int
	OffReadings      int
	OffReadingGap    time.Duration
	StartUpGrace     time.Duration
	MassFailureShare float64 // of the hypervisors, 0.05 to 1
	MassFailureCalm  time.Duration
	FlapCount        int
	FlapWindow       time.Duration
	FlapCalm         time.Duration
	// IsolationAddresses are pinged by an agent that reaches no other host. If the list is empty, it pings
	// the gateways of its default routes.
	IsolationAddresses []netip.Addr
	DiskIdle           time.Duration
	DiskRepeats        int
}

// Fencing holds the cluster-wide fence settings.
type Fencing struct {
	Action        haven.FenceAction
	Release       FenceReleaseMode
	Limit         Limit
	Levels        [][]string // names of devices; all of one level must succeed
	CheckInterval time.Duration
	VerifyTimeout time.Duration
	PoisonPill    bool
	Devices       map[string]Device // defaults, which each host can override
	Watchdog      Watchdog          // default, which each host can override
	Kdump         Kdump             `json:",omitzero"`
	// Storage names the devices that cut a failed host off from its storage. While it is empty,
	// the section's fingerprint is the one that the former version computes.
	Storage []string `json:",omitempty"`
	// Lease turns on the storage lease.
	Lease bool `json:",omitempty"`
	// PulledPlug changes only the readiness check, and never a recovery.
	PulledPlug PlugPolicy `json:",omitzero"`
}

// FenceReleaseMode selects whether a fenced host that has returned gets VMs again automatically, or only after
// an operator releases it.
type FenceReleaseMode string

// The values of fencing.release.
const (
	ReleaseAuto   FenceReleaseMode = "auto"
	ReleaseManual FenceReleaseMode = "manual"
)

// Limit caps the power-offs in the whole cluster and of each host.
type Limit struct {
	Count   int
	Window  time.Duration
	PerHost HostLimit
}

// HostLimit caps the power-offs of one host. A Count of 0 means no per-host limit.
type HostLimit struct {
	Count  int
	Window time.Duration
}

// Device is a fence device. A host's device is complete, while the cluster's defaults for it may lack
// required fields.
type Device struct {
	Driver       string // ipmi, redfish, command, ceph or nfs
	Address      netip.Addr
	Port         int
	Username     string
	PasswordFile string
	KGFile       string // for driver ipmi; empty if the BMC has no key
	Timeout      time.Duration
	CipherSuite  CipherSuite
	Redfish      Redfish // for driver redfish
	Command      Command // for driver command
	NFS          NFS     `json:",omitzero"` // for driver nfs
	Ceph         Ceph    `json:",omitzero"` // for driver ceph
	// Hostname is a DNS name in place of Address, with driver command only. While it is
	// empty, the section's fingerprint is the one that the former version computes.
	Hostname string `json:",omitempty"`
	// Covers is the storage that a device in fencing.storage cuts off.
	Covers haven.Coverage `json:",omitzero"`
	// Privilege and Workaround are for driver ipmi. They are empty by default, so that the fingerprint
	// matches the former version's, and the one that the ledger has stored.
	Privilege, Workaround string `json:",omitempty"`

	form addressForm
}

// Redfish holds the settings of a device with driver redfish.
type Redfish struct {
	System          string // path of the system resource; may be empty if the BMC has only one
	CAFile          string // one of CAFile and Pin is set, or both
	CertificateName string
	Pin             string // 64 hexadecimal digits
	Session         string // session or basic
}

// Command holds the settings of a device with driver command, which runs an external program.
type Command struct {
	Style      string // arguments or fence-agents
	Program    string
	Arguments  []string
	Options    map[string]string
	Words      ActionNames
	ExitOn     int
	ExitOff    int
	RunTimeout time.Duration
	Proves     string // ProvesPower or ProvesStorage
	// These hold the configured values. Use OffCompletionTimeout, UnfencesAtBoot and ReportsHostPower, which also account for
	// well-known fence agents.
	OffMustComplete, OnAtBoot, ReadsChassis bool          `json:",omitempty"`
	OffTimeout                              time.Duration `json:",omitempty"`
}

// The values of Command.Proves: what a successful off action proves.
const (
	ProvesPower   = "power"
	ProvesStorage = "storage" // the host is cut off from its disks, and may still run
)

// ActionNames holds a program's name for each action. An empty name marks an unsupported action.
type ActionNames struct{ Off, On, Blink, BlinkOff, Status, Test string }

// CipherSuite selects the cipher suite of IPMI sessions: auto, 17 or 3.
type CipherSuite string

// Suites returns the RMCP+ cipher suites to try, in order. Suite 0, which needs no password, is never offered.
func (c CipherSuite) Suites() []uint8 {
	switch c {
	case "17":
		return []uint8{17}
	case "3":
		return []uint8{3}
	}
	return []uint8{17, 3}
}

// Restart configures how VMs are restarted.
type Restart struct {
	Protect           string // all or opt-in
	MaxStartsInFlight int    // per host
	MaxStartsTotal    int    // in the whole cluster
	MemoryReserveMiB  int    // per host
	MemoryOverheadMiB int    // per VM
	MemoryPercent     int    // of a host's memory, for all its VMs together
	VCPURatio         int    // vCPUs for each hardware thread; 0: no limit
	// HostFailures is the number of simultaneous host failures to keep spare capacity for. 0 turns the check off.
	HostFailures int
	// SharedPaths are files and directories that the operator declares to be the same on all
	// hosts. While it is empty, the section's fingerprint is the one that the former version computes.
	SharedPaths []string `json:",omitempty"`
	// WaitForDarkHosts makes every start wait for hosts that show no sign of life.
	WaitForDarkHosts bool `json:",omitempty"`
	// ReleaseNFSLocks turns the built-in release of NFSv4 locks on. See fingerprinted for the tag.
	ReleaseNFSLocks bool `json:"-"`
	// StartGuard and Admission control the checks on manual VM starts.
	StartGuard, Admission GuardMode `json:"-"`
}

// Recorder bounds the recordings of incidents.
type Recorder struct {
	Keep   int // files; 0: nothing is recorded
	MaxMiB int // all files together
}

// Host is a host's effective configuration: the cluster's defaults with the host's overrides applied.
type Host struct {
	ID      haven.HostID
	Address netip.Addr
	Zone    string
	Role    haven.Role
	Fencing HostFencing
	// Response has only the passive actions for a witness.
	Response HostResponse
	// StorageAddresses is empty unless configured; use StorageAddrs. While it is empty, the
	// section's fingerprint is the one that the former version computes.
	StorageAddresses []netip.Addr `json:",omitempty"`
	// OtherAddresses are further paths to the host, in order of preference; see Addresses.
	OtherAddresses []netip.Addr `json:",omitempty"`
	// PlatformName is empty unless configured; use Config.PlatformName.
	PlatformName string `json:",omitempty"`
	// CheckedNFSMounts are the host's mounts that have passed the checks of "haven nfs enable".
	CheckedNFSMounts []NFSMount `json:",omitempty"`
}

// HostFencing is the effective fencing configuration of one host.
type HostFencing struct {
	Action  haven.FenceAction // none for a witness
	Release FenceReleaseMode
	Limit   HostLimit
	Levels  [][]string // none for a witness
	Devices map[string]Device
	// PoisonPill makes the host reset itself when it finds a reset request from the master on a store. It
	// is never set for a witness, which cannot receive such requests.
	PoisonPill bool
	// Watchdog is zero for a witness.
	Watchdog Watchdog
	// Storage is as in Fencing; none for a witness.
	Storage []string `json:",omitempty"`
}

// Host returns a host's effective configuration, and whether the host is configured.
func (c *Config) Host(id haven.HostID) (Host, bool) {
	h, ok := c.Hosts[id]
	return h, ok
}

// GossipDetectionTime estimates how long gossip takes to mark a silent host dead: the time until the host is
// probed, plus the suspicion timeout.
func (c *Config) GossipDetectionTime() time.Duration {
	g := c.Gossip
	suspected := float64(g.SuspicionMultiplier) * math.Max(1, math.Log10(float64(len(c.Hosts)))) * float64(g.ProbeInterval)
	return 2*g.ProbeInterval + time.Duration(suspected)
}

// HostIDs returns the names of all hosts, witnesses too, sorted.
func (c *Config) HostIDs() []haven.HostID {
	return slices.Sorted(maps.Keys(c.Hosts))
}

// Hypervisors returns the names of the hosts that run VMs, sorted.
func (c *Config) Hypervisors() []haven.HostID {
	return slices.DeleteFunc(c.HostIDs(), func(id haven.HostID) bool {
		return c.Hosts[id].Role == haven.RoleWitness
	})
}

// Majority returns the smallest majority of the configured hosts, including witnesses.
func (c *Config) Majority() int { return len(c.Hosts)/2 + 1 }

// HostsToBootstrap returns how many hosts must agree to create the cluster. By default all must, because an absent
// host may have a ledger of which the others have lost every trace.
func (c *Config) HostsToBootstrap() int {
	if c.BootstrapExpect == 0 {
		return len(c.Hosts)
	}
	return c.BootstrapExpect
}
