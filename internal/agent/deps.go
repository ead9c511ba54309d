package agent

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/diagnose"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/agent/inventory"
	"github.com/haven-ha/haven/internal/agent/lockcheck"
	"github.com/haven-ha/haven/internal/agent/netwatch"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/agent/platform"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/report"
	"github.com/haven-ha/haven/internal/agent/rolling"
	"github.com/haven-ha/haven/internal/agent/selffence"
	"github.com/haven-ha/haven/internal/agent/startguard"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/agent/vms/diskhealth"
	"github.com/haven-ha/haven/internal/agent/vms/storagewatch"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/flight"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/storeset"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/internal/usage"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is everything that an agent needs from its host. Package system supplies the real things; the
// simulator and the demo supply their own.
type Deps struct {
	Config *config.Config
	// Live holds Config and later changes, for adapters that follow them. If nil, the agent makes its own.
	Live    *config.Live
	Host    haven.HostID
	Boot    haven.BootID
	Version string
	// UUID is the system UUID from the firmware; empty if unknown.
	UUID string
	// State and Incarnation come from the data directory; see system.OpenIdentity.
	State       haven.StateID
	Incarnation haven.Incarnation

	Net         netx.Stack
	Credentials *pki.Credentials
	GossipKeys  []cluster.Key
	Raft        election.Storage
	Journal     vmrestart.Journal
	// Room returns an error if the order journal is not writable. Optional.
	Room func() error
	// Space measures the file system of the data directory. Optional.
	Space func() (diskspace.Usage, error)
	// Taken stores the autostart flags that Haven switched off. If nil, they are kept in memory
	// only.
	Taken vms.TakenStore
	// Departures stores the outgoing migrations. If nil, they are kept in memory only.
	Departures inventory.DepartureStore
	// LastAlive stores when this host last ran. Optional.
	LastAlive report.StampStore
	// PendingActsFile keeps audit entries until there is a master; empty keeps them in memory.
	PendingActsFile string
	// Hypervisor is nil on a witness.
	Hypervisor vms.Hypervisor
	// Dormant lists every VM that has left a trace on this host, while libvirt is not running. It
	// fails if libvirt may be running. Optional.
	Dormant func(context.Context) ([]haven.VMID, error)
	// Stopper stops VMs for the configured responses. Optional.
	Stopper vms.Stopper
	// Guests checks whether guests are responsive. Optional.
	Guests vms.Guests
	// Treater remediates VMs as their policies say. Optional.
	Treater vms.Remediator
	// Mover migrates running VMs. Optional.
	Mover vms.Migrator
	// Probe reads VM disks in a way that cannot hang the agent; nil on a witness.
	Probe vmrestart.Prober
	// Needs lists and checks what VMs require of a host. Optional.
	Needs vms.Needs
	// VMStorage tests the storage that holds the disks of VMs. The agent runs it. Optional.
	VMStorage *storagewatch.Watcher
	// DiskHealth finds the VMs whose disk requests keep failing. The agent runs it. Optional.
	DiskHealth *diskhealth.Monitor
	// Usage reads the CPU and memory counters of the host and its VMs. Optional.
	Usage func(context.Context) (usage.Counters, error)
	// GuestNetworks reads and probes the guests' networks. Optional.
	GuestNetworks netwatch.Host
	// WritableDisks identifies the disks to which a VM writes. Optional.
	WritableDisks vms.WritableDisksFunc
	// BackingFiles identifies the images below the disks of an active VM. Optional.
	BackingFiles vms.BackingFilesFunc
	// Firmware reads the UEFI variables and TPM state of VMs. Optional.
	Firmware vms.Firmware
	// Histories reads and restores snapshot and checkpoint metadata. Optional.
	Histories vms.Histories
	// Starts carries out orders; without it, a VM is started if its disks are readable.
	Starts vms.Starts
	// Guard connects the start guard to libvirt's hook. Optional.
	Guard *startguard.Host
	// Revisions keeps VMs from starting with outdated disks. Optional.
	Revisions vms.Revisions
	// Disks reads the disks of other hosts' VMs. Optional.
	Disks detect.Disks
	// Stores are those to start with. OpenStore opens one that is added later; it is optional.
	Stores    []heartbeat.Store
	OpenStore storeset.Opener
	// Fences builds a host's fence devices, at the start and when their settings change. Optional.
	Fences power.Builder
	// Unfencer restores this host's storage access before it starts VMs. Optional.
	Unfencer vms.Unfencer
	// LockRelease prepares the command of a lock_release step. Optional.
	LockRelease lockcheck.StepCommand
	// NFS finds this host's NFS clients and reaches their servers. Optional.
	NFS *lockcheck.NFS
	// Platform makes the client of the configured cloud manager. Optional.
	Platform platform.Opener
	// Recordings stores the recordings of incidents. Optional.
	Recordings flight.Disk
	// Helper probes a host's haven-helper. Optional.
	Helper detect.HelperProbe
	// Machine inspects this host's files and kernel for the doctor; nil on a simulated host.
	Machine *diagnose.Machine
	// Echo pings addresses on this host's network. Optional.
	Echo detect.Echo
	// Watchdog is this host's watchdog. Optional.
	Watchdog *selffence.Watchdog
	// Reset resets this machine at once, without touching anything that could hang. It returns only
	// if it fails. It is nil if the host must not reset itself.
	Reset func() error
	// Services runs the programs of a roll, and shuts this host down. Optional.
	Services rolling.ServiceManager
	// Boottime is a monotonic clock that also counts while the machine is suspended.
	Boottime func() time.Duration
	// Local is the socket for operators on this host. Optional.
	Local net.Listener
	// Applied is called after each log entry is applied to this agent's ledger, before anything acts
	// on it, with one result for each command. It must not block. Optional.
	Applied func(at ledger.Position, entry []byte, words []error)
	// Asked is called when this agent starts to commit a log entry or, with a nil entry, to verify
	// its leadership. The function that it returns gets the outcome. Neither may block. Optional.
	Asked func(entry []byte) (answered func(consensus.Outcome))
	// Secrets and RereadGossipKeys are what Reload reads again. Optional.
	Secrets          *config.Secrets
	RereadGossipKeys func() ([]cluster.Key, error)
	// Settings is the cache that Config was built from; nil if that was a file. SaveSettings replaces
	// the cache; without it, settings are kept in memory only.
	Settings     *config.Cache
	SaveSettings func(config.Cache) error
	// SaveSettled tells the helper that a transition has ended; see config.WriteSettled. Optional.
	SaveSettled func(mark string) error
	// ReadFile reads the configuration file again, without the cache, and ReadLocal only its local
	// keys. Optional.
	ReadFile, ReadLocal func() (*config.Config, error)
	// GossipKeyFile is where rotated gossip keys are saved. If empty, they cannot be rotated.
	GossipKeyFile string
	// SignerFile is where 'haven init' leaves the signer for the first master. Optional.
	SignerFile string
	// Notifier sends notifications. Optional.
	Notifier notices.Notifier
	Metrics  *prom.Metrics
	Log      *slog.Logger
}
