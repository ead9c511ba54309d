package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"reflect"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/host/guestwatch"
	"github.com/haven-ha/haven/internal/agent/host/imageowner"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/agent/operator/bugreport"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/messenger"
	"github.com/haven-ha/haven/internal/agent/operator/nfssetup"
	"github.com/haven-ha/haven/internal/agent/operator/rolling"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/netwatch"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/hostinfo/diskhealth"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is everything that an agent needs from its host. Package system supplies the real things; the
// simulator and the demo supply their own. A pointer, function or interface may be nil only if it is
// tagged as optional.
type Deps struct {
	Config *config.Config
	// Live holds Config and later changes, for adapters that follow them. If nil, the agent makes its own.
	Live    *config.Live `dep:"optional"`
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
	// Room returns an error if the order journal is not writable.
	Room func() error
	// Space measures the file system of the data directory.
	Space func() (diskspace.Usage, error)
	// Taken stores the original autostart flags of the VMs whose autostart Haven switched off.
	Taken vms.AutostartStore
	// Departures stores the outgoing migrations.
	Departures inventory.DepartureStore
	// LastAlive stores when this host last ran.
	LastAlive report.StampStore
	// SentMessages has the places in which the agent saves the messages that it sent without a master.
	SentMessages []messenger.SentStore
	// PendingActsFile keeps audit entries until there is a master; empty keeps them in memory.
	PendingActsFile string
	// SessionsFile keeps the dashboard's logins; empty keeps them in memory.
	SessionsFile string
	// RevokedFile keeps the revoked certificates; empty keeps them in memory.
	RevokedFile string
	// CandidatesFile, if set, keeps the VMs that a master may just have protected across a crash of the agent. It must
	// be on a file system that cannot hang.
	CandidatesFile string
	// AsideFiles, if set, lists the files that the hypervisor has set aside, so that they can expire.
	AsideFiles vms.AsideFilesFunc `dep:"optional"`
	// Hypervisor is nil on a witness, and only there.
	Hypervisor *Hypervisor `dep:"optional"`
	// Disks reads the disks of other hosts' VMs.
	Disks detect.Disks
	// Stores are those to start with. OpenStore opens one that is added later.
	Stores    []heartbeat.Store
	OpenStore storeset.Opener `dep:"optional"`
	// Fences builds a host's fence devices, at the start and when their settings change.
	Fences power.Builder `dep:"optional"`
	// Unfencer restores this host's storage access before it starts VMs.
	Unfencer vms.Unfencer
	// LockRelease prepares the command of a lock_release step.
	LockRelease lockcheck.StepCommand `dep:"optional"`
	// NFS finds this host's NFS clients and reaches their servers.
	NFS *lockcheck.NFS `dep:"optional"`
	// RBD removes a dead host's locks from RBD images.
	RBD fence.OpenRBDUnlocker `dep:"optional"`
	// NFSSetup finds what NFS fencing needs to know about this host.
	NFSSetup *nfssetup.Machine `dep:"optional"`
	// Platform makes the client of the configured cloud manager.
	Platform platform.Opener `dep:"optional"`
	// Recordings stores the recordings of incidents.
	Recordings flight.Disk `dep:"optional"`
	// Logs are the logs of this host, for bug reports.
	Logs bugreport.Logs `dep:"optional"`
	// Helper probes a host's haven-helper.
	Helper detect.HelperProbe `dep:"optional"`
	// Machine inspects this host's files and kernel for the doctor; nil on a simulated host.
	Machine *diagnose.Machine `dep:"optional"`
	// ImageOwners reads and restores the owners of images; nil on a witness and on a simulated host.
	ImageOwners *imageowner.Machine `dep:"optional"`
	// Echo pings addresses on this host's network.
	Echo detect.Echo `dep:"optional"`
	// NextHops returns the MAC addresses to which this host sends its packets for addresses.
	NextHops func([]netip.Addr) (map[netip.Addr]string, error) `dep:"optional"`
	// PathMTU returns the size of the largest packet that this host would send to an address, or 0.
	PathMTU func(netip.Addr) int `dep:"optional"`
	// Watchdog is this host's watchdog.
	Watchdog *selffence.Watchdog `dep:"optional"`
	// Gate is the kernel's side of the storage lease; nil on a witness.
	Gate selffence.Gate `dep:"optional"`
	// EndLease tells a host's haven-helper which of its storage leases have ended.
	EndLease fence.HelperLeaseEnd `dep:"optional"`
	// Ceph asks whether the Ceph daemons on this host may stop.
	Ceph *cephhost.Watcher `dep:"optional"`
	// KernelParts reads the state of the parts that the kernel reports. It may hang, and is never called twice at once.
	KernelParts func() []haven.Part `dep:"optional"`
	// Services runs the programs of a roll, and shuts this host down.
	Services rolling.ServiceManager `dep:"optional"`
	// Boottime is a monotonic clock that also counts while the machine is suspended.
	Boottime func() time.Duration
	// Local is the socket for operators on this host.
	Local net.Listener `dep:"optional"`
	// Applied is called after each log entry is applied to this agent's ledger, before anything acts
	// on it, with one result for each command. It must not block.
	Applied func(at ledger.Position, entry []byte, results []error) `dep:"optional"`
	// Asked lets an observer record this agent's Raft requests. It is called when the agent starts to commit a
	// log entry or, with a nil entry, to verify its leadership. The function that it returns is called with the
	// outcome of that request. Neither may block.
	Asked func(entry []byte) (answered func(consensus.Outcome)) `dep:"optional"`
	// Secrets and RereadGossipKeys are what Reload reads again.
	Secrets          *config.Secrets               `dep:"optional"`
	RereadGossipKeys func() ([]cluster.Key, error) `dep:"optional"`
	// Settings is the cache that Config was built from; nil if that was a file. SaveSettings replaces
	// the cache; without it, settings are kept in memory only.
	Settings     *config.Cache            `dep:"optional"`
	SaveSettings func(config.Cache) error `dep:"optional"`
	// SaveSettled tells haven-helper that a change of timings or stores is complete; see config.WriteSettled.
	SaveSettled func(mark string) error `dep:"optional"`
	// ReadFile reads the configuration file again, without the cache, and ReadLocal only its local
	// keys.
	ReadFile, ReadLocal func() (*config.Config, error) `dep:"optional"`
	// CheckFile returns why an agent would not start with that file as it is now.
	CheckFile func() error `dep:"optional"`
	// GossipKeyFile is where rotated gossip keys are saved. If empty, they cannot be rotated.
	GossipKeyFile string
	// SignerFile is where 'haven init' leaves the signer for the first master.
	SignerFile string
	// Notifier sends notifications.
	Notifier notices.Notifier `dep:"optional"`
	Metrics  *prom.Metrics
	Log      *slog.Logger
}

// Hypervisor is what a host needs to run VMs. Every field is required.
type Hypervisor struct {
	// Libvirt lists, defines and starts VMs. The agent runs it.
	Libvirt vms.Hypervisor
	// Dormant lists every VM that has left a trace on this host, while libvirt is not running. It
	// fails if libvirt may be running.
	Dormant func(context.Context) ([]haven.VMID, error)
	// Stopper stops VMs for the configured responses.
	Stopper vms.Stopper
	// Guests checks whether guests are responsive.
	Guests vms.Guests
	// GuestObserver looks at the guests from outside.
	GuestObserver guestwatch.Observer
	// Remediator remediates VMs as their policies say.
	Remediator vms.Remediator
	// Migrator migrates running VMs.
	Migrator vms.Migrator
	// Probe reads VM disks in a way that cannot hang the agent.
	Probe vmrestart.Prober
	// Needs lists and checks what VMs require of a host.
	Needs vms.Needs
	// Storage tests the storage that holds the disks of VMs. The agent runs it.
	Storage *storagewatch.Watcher
	// Unmounted returns the mount point above a path on which nothing is mounted, or "".
	Unmounted func(ctx context.Context, path string) string
	// DiskHealth finds the VMs whose disk requests keep failing. The agent runs it.
	DiskHealth *diskhealth.Monitor
	// Usage reads the CPU and memory counters of the host and its VMs.
	Usage func(context.Context) (usage.Counters, error)
	// GuestNetworks reads and probes the guests' networks.
	GuestNetworks netwatch.Host
	// WritableDisks identifies the disks to which a VM writes.
	WritableDisks vms.WritableDisksFunc
	// BackingFiles identifies the images below the disks of an active VM.
	BackingFiles vms.BackingFilesFunc
	// Firmware reads the UEFI variables and TPM state of VMs.
	Firmware vms.Firmware
	// Histories reads and restores snapshot and checkpoint metadata.
	Histories vms.Histories
	// Starts carries out orders.
	Starts vms.Starts
	// Guard connects the start guard to libvirt's hook.
	Guard *startguard.Host
	// Revisions keeps VMs from starting with outdated disks.
	Revisions vms.Revisions
	// Reset resets this machine at once, without touching anything that could hang. It returns only
	// if it fails.
	Reset func() error
}

// check returns an error that names every missing dependency.
func (d *Deps) check() error {
	missing := missingFields("", d)
	if d.Hypervisor != nil {
		missing = append(missing, missingFields("Hypervisor.", d.Hypervisor)...)
	} else if d.Config != nil && d.Config.Hosts[d.Host].Role != haven.RoleWitness {
		missing = append(missing, "Hypervisor")
	}
	if len(missing) > 0 {
		return fmt.Errorf("the agent lacks dependencies: %s", strings.Join(missing, ", "))
	}
	return nil
}

// missingFields names the required fields that are nil in the struct to which deps points.
func missingFields(prefix string, deps any) (names []string) {
	for field, value := range reflect.ValueOf(deps).Elem().Fields() {
		kind := value.Kind()
		canBeNil := kind == reflect.Pointer || kind == reflect.Func || kind == reflect.Interface
		if canBeNil && value.IsNil() && field.Tag.Get("dep") != "optional" {
			names = append(names, prefix+field.Name)
		}
	}
	return names
}
