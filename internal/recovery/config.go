package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Config holds the recovery settings.
type Config struct {
	Action  haven.FenceAction                  // cluster-wide default
	Actions map[haven.HostID]haven.FenceAction // overrides
	Devices map[haven.HostID]bool              // hosts that have a fence device
	// DeviceRevisions changes for a host when its fence devices or their passwords do.
	DeviceRevisions map[haven.HostID]uint64
	// PowerOffLimit is the power-off limit of the whole cluster (P6).
	PowerOffLimit fencing.Limit
	// HostPowerOffLimit is the default power-off limit per host, and HostPowerOffLimits overrides it. A count of 0 disables it.
	HostPowerOffLimit  fencing.Limit
	HostPowerOffLimits map[haven.HostID]fencing.Limit
	// ManualRelease lists the hosts that get no VMs after being fenced until an operator releases them.
	ManualRelease map[haven.HostID]bool
	// DumpWait and DumpMax postpone a power-off for a crash dump; see dumpHold. 0: no postponement.
	DumpWait, DumpMax time.Duration
	// ReportAfter is how long a problem that needs no action must last to become an incident. It keeps brief problems
	// out of the ledger.
	ReportAfter time.Duration
	// ReturnAfter is how long a host must be healthy before its incident ends.
	ReturnAfter time.Duration
	// AbsenceAge is the maximum age, when a start order is committed, of a host's confirmation that it does not run
	// the VM.
	AbsenceAge time.Duration
	// DarkAfter is how long a host must show no activity to count as dark, after which starts of other hosts' VMs do
	// not wait for it; 0 means never. WaitForDark makes every start wait for dark hosts too.
	DarkAfter   time.Duration
	WaitForDark bool
	// HasStores is set if hosts write heartbeats.
	HasStores bool
	// UnknownAfter is how long the outcome of an order may be unknown before the VM gets a hold.
	UnknownAfter time.Duration
	// Limits bounds placements.
	Limits vmrestart.PlanLimits
	// ReserveMiB is the memory of each host that VMs may not use, and OverheadMiB
	// what each VM takes on its host beyond its own memory.
	ReserveMiB, OverheadMiB uint64
	// MemoryPercent is the share of a host's memory that its VMs may use together; 0 means 100.
	MemoryPercent uint64
	// StartsTotal is the most starts in flight in the whole cluster; 0: no limit.
	StartsTotal int
	// Zones has the failure zone of each host that is in one.
	Zones map[haven.HostID]string
	// ProtectAll protects all running persistent VMs by default.
	ProtectAll bool
	// HoldAlarmAfter is how long a hold may last before it raises an alarm, and HoldAlarmEvery how often the alarm is
	// repeated. 0 means never.
	HoldAlarmAfter, HoldAlarmEvery time.Duration
	// StopsIsolated are the hosts that stop their VMs themselves while they are
	// isolated, and StopsStorageLost those whose VMs are stopped after they
	// lost their storage for StorageLostDelay. Both are empty by default (P4).
	StopsIsolated, StopsStorageLost map[haven.HostID]bool
	StorageLostDelay                time.Duration
	// MovesPerHost and MovesTotal bound concurrent live migrations. With Failback, VMs return to the host that they
	// left for planned work.
	MovesPerHost, MovesTotal int
	Failback                 bool
	// FailbackAfterFailure is the default of the policy field failback. FailbackDelay is how long a
	// host must be healthy before VMs fail back to it, and FailbackMax how many do so at once.
	FailbackAfterFailure bool
	FailbackDelay        time.Duration
	FailbackMax          int
	// NetworkLost is the default of the policy field network_lost, and NetworkLostDelay how long a
	// network must be down before VMs migrate.
	NetworkLost      haven.NetworkLostPolicy
	NetworkLostDelay time.Duration
	// OnShutdown is each host's policy for its VMs when it shuts down. ShutdownTimeout is how long a guest then has to
	// stop.
	OnShutdown      map[haven.HostID]ShutdownPolicy
	ShutdownTimeout time.Duration
	// RestartAfterShutdown is how long VMs wait for a host that shut down and is confirmed off,
	// before they start elsewhere. 0: for ever.
	RestartAfterShutdown time.Duration
	// FenceAfterShutdown are the hosts that are fenced if they are not confirmed off by then.
	FenceAfterShutdown map[haven.HostID]bool
	// Storage are the devices that cut each host off from its storage. If there are any,
	// WriteTargets must list what a VM writes to.
	Storage      map[haven.HostID][]StorageDevice
	WriteTargets func(*ledger.VM) []haven.WriteTarget
	// ManagerOf reads the cloud manager out of a stored definition. Optional.
	ManagerOf func(ledger.Definition) haven.Manager
}

// action returns the fence action configured for a host.
func (c *Config) action(host haven.HostID) haven.FenceAction {
	if a, ok := c.Actions[host]; ok {
		return a
	}
	return c.Action
}

// powerOffLimitOf returns the power-off limit of one host.
func (c *Config) powerOffLimitOf(host haven.HostID) fencing.Limit {
	if limit, ok := c.HostPowerOffLimits[host]; ok {
		return limit
	}
	return c.HostPowerOffLimit
}
