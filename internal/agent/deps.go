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
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/selffence"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/flight"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is everything that an agent needs from the world. Production gives it
// the real parts, the simulator and the demo their own.
type Deps struct {
	Config  *config.Config
	Host    haven.HostID
	Boot    haven.BootID
	Version string
	// UUID is the system's own, as its firmware tells it; empty when it is not known.
	UUID string
	// State and Incarnation come from the data directory; see OpenIdentity.
	State       haven.StateID
	Incarnation haven.Incarnation

	Net         netx.Stack
	Credentials *pki.Credentials
	GossipKeys  []cluster.Key
	Raft        election.Storage
	Journal     vmrestart.Journal
	// Room fails when the journal could not be written now; nil where nobody looks.
	Room func() error
	// Space measures the file system of the data directory. Optional.
	Space func() (diskspace.Usage, error)
	// Taken keeps what was taken over from the VM manager; nil where that is not to
	// outlive the agent.
	Taken vms.TakenStore
	// PendingActsFile keeps audit entries until there is a master; empty keeps them in memory.
	PendingActsFile string
	// Hypervisor is nil on a witness.
	Hypervisor vms.Hypervisor
	// Dormant lists the VMs of which there is any trace on a host whose VM manager does not
	// run. It fails when that may run; nil where it cannot be told.
	Dormant func(context.Context) ([]haven.VMID, error)
	// Stopper ends VMs for configured responses; nil where that is not possible.
	Stopper vms.Stopper
	// Guests tells what answers in VMs; nil where that cannot be known.
	Guests vms.Guests
	// Treater lets VMs go on, as their policies say; nil where that is not possible.
	Treater vms.Remediator
	// Mover moves running VMs to other hosts; nil where that is not possible.
	Mover vms.Mover
	// Probe reads VM disks without being able to hang the agent; nil on a witness.
	Probe vmrestart.Prober
	// Needs lists and checks what VMs require of a host; nil where that cannot be known.
	Needs vms.Needs
	// Firmware reads the UEFI variables and TPM state of VMs; nil where there are none.
	Firmware vms.Firmware
	// Starts carries out orders; without it, a VM is started if its disks are readable.
	Starts vms.Starts
	// Disks tells of the disks of other hosts' VMs; nil for nothing.
	Disks  detect.Disks
	Stores []heartbeat.Store
	// Fences is every host's ladder of fence devices.
	Fences map[haven.HostID][][]power.Device
	// Unfencer restores this host's storage access before it starts VMs. Optional.
	Unfencer vms.Unfencer
	// LockReleases are the commands of the lock_release steps; empty if none is configured.
	LockReleases fence.LockReleases
	// Recordings is where incidents are recorded; nil for nowhere.
	Recordings flight.Disk
	// Helper asks a host's helper whether it lives.
	Helper detect.HelperProbe
	// Machine tells the doctor of this host's files and kernel; nil where there are none
	// of its own.
	Machine *diagnose.Machine
	// Echo asks addresses on this host's network whether they are there; nil when
	// that cannot be known.
	Echo detect.Echo
	// Watchdog is the host's; nil for none.
	Watchdog *selffence.Watchdog
	// Reset resets this machine at once, without a word to anything that could hang;
	// nil where it must not. It comes back only when it failed.
	Reset func() error
	// Boottime counts while the machine is suspended.
	Boottime func() time.Duration
	// Local is where operators on this host come in; nil for nowhere.
	Local net.Listener
	// Applied is told of each log entry right after it was applied to this
	// agent's ledger, before anybody acts on it, with the ledger's word on each
	// command. It must not wait. Nil for nobody.
	Applied func(at ledger.Position, entry []byte, words []error)
	// Asked is told when this agent begins to commit a log entry, or, without one, to verify
	// that its ledger is the master's; what it returns is told the outcome. Neither must wait.
	// Nil for nobody.
	Asked func(entry []byte) (answered func(consensus.Outcome))
	// Secrets are the secrets of the configuration, and RereadGossipKeys reads those
	// of gossip; nil where there is nothing to read again.
	Secrets          *config.Secrets
	RereadGossipKeys func() ([]cluster.Key, error)
	// GossipKeyFile is where the gossip keys are kept when they are rotated; empty where
	// they cannot be.
	GossipKeyFile string
	// Notifier tells people; nil for nobody.
	Notifier notices.Notifier
	Metrics  *prom.Metrics
	Log      *slog.Logger
}
