// Package report sends this host's state to the master several times a second.
package report

import (
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/datadisk"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/core/revoked"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/host/guestwatch"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/agent/watch/transition"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	// DiskFaults returns the disks of local VMs whose requests keep failing.
	DiskFaults func() []haven.DiskFault

	// UnlistedAddresses returns the addresses of this host that its storage fence devices would miss.
	UnlistedAddresses func() map[string]netip.Addr

	// UnsquashedMounts returns the NFS mounts on which libvirt can take an image from a VM.
	UnsquashedMounts func() []string
	// DeletableTPMs returns the names of the protected VMs whose TPM state libvirt on another host could delete.
	DeletableTPMs func(protected func(haven.VMID) bool) []string

	// Ceph may be nil.
	Ceph *cephhost.Watcher

	Boot haven.BootID
	// returns the time since boot, including suspension
	Boottime    func() time.Duration
	Config      *config.Live
	Credentials *pki.Credentials
	Host        haven.HostID
	// nil on a witness
	Hypervisor  vms.Hypervisor
	Incarnation haven.Incarnation
	Log         *slog.Logger
	State       haven.StateID
	UUID        string
	Version     string

	Clock     evidence.Clock
	Evidence  *evidence.Store
	Executor  *vmrestart.Executor
	Inventory *inventory.Watcher
	Ledger    *ledger.Store
	Mux       *tlsmux.Mux
	Peers     *peer.Calls

	Capabilities *inventory.Capabilities
	Consensus    *consensus.Node
	DataDisk     *datadisk.Monitor
	Definitions  *vms.Definitions
	Guard        *startguard.Guard
	Guests       *guestwatch.Watcher
	Detector     *detect.Loop
	Health       *vms.Health
	Heartbeats   *heartbeat.Stores
	Paths        *paths.Monitor
	Hosts        *members.List
	Orders       *vms.Orders
	SelfFence    *selffence.Guard
	Transition   *transition.Tracker
	Settings     *settings.Store
	Revoked      *revoked.List
}

// Reporter sends this host's state to the master and applies the master's answer.
type Reporter struct {
	d *Deps

	drained      atomic.Bool                     // see Drained
	powersOff    atomic.Bool                     // a cluster shutdown is about to power this host off
	oldStamp     atomic.Pointer[lastalive.Stamp] // of the previous boot, while it is reported
	rebooting    atomic.Bool                     // see NoteReboot
	poweringOff  atomic.Bool                     // see NotePowerOff
	mountFaults  atomic.Pointer[MountFaults]
	setup        atomic.Pointer[peer.Setup]
	kernelParts  kernelParts
	stampNow     chan struct{}
	wakeups      chan struct{}
	inFlight     atomic.Pointer[inFlightReport] // the report in flight, if any
	mu           sync.Mutex
	isRegistered bool
	rejected     string
	leaveReason  haven.LeaveReason
	// leaveAccepted is set once a master accepts a report with leaveReason; reportLeaving resets it.
	leaveAccepted    bool
	lastReportNumber uint64 // number of the last report
	// watchdog is the state of this host's watchdog that all reports have carried since report number watchdogSince.
	watchdog      haven.Watchdog
	watchdogSince uint64
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Reporter {
	return &Reporter{d: &d, stampNow: make(chan struct{}, 1), wakeups: make(chan struct{}, 1)}
}
