package recovery

import (
	"cmp"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Config holds the recovery settings.
type Config struct {
	// Hosts has the settings of each host. A host without an entry has those of the zero HostConfig.
	Hosts map[haven.HostID]HostConfig
	// Action is the default fence action.
	Action haven.FenceAction
	// PowerOffLimit is the power-off limit of the whole cluster (P6).
	PowerOffLimit fencing.Limit
	// HostPowerOffLimit is the default power-off limit per host. A count of 0 disables it.
	HostPowerOffLimit fencing.Limit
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
	// ProtectAll protects all running persistent VMs by default.
	ProtectAll bool
	// HoldAlarmAfter is how long a hold may last before it raises an alarm, and HoldAlarmEvery how often the alarm is
	// repeated. 0 means never.
	HoldAlarmAfter, HoldAlarmEvery time.Duration
	// StorageLostDelay is how long VMs must have lost their storage before they are stopped; see
	// HostConfig.StopsStorageLost.
	StorageLostDelay time.Duration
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
	// Hardware is the response to faults of a host's parts.
	Hardware haven.HardwareAction
	// ShutdownTimeout is how long a guest has to stop when its host shuts down.
	ShutdownTimeout time.Duration
	// RestartAfterShutdown is how long VMs wait for a host that shut down and is confirmed off,
	// before they start elsewhere. 0: for ever.
	RestartAfterShutdown time.Duration
	// WriteTargets lists what a VM writes to. It is required if any host has storage devices or a storage lease.
	WriteTargets func(*ledger.VM) []haven.WriteTarget
	// LacksTap reports whether a VM has a network interface that a storage lease cannot filter. Optional.
	LacksTap func(*ledger.VM) bool
	// Lease is set if hosts are to hold storage leases. ReleasesNFSLocks is set if the built-in lock release is on.
	Lease, ReleasesNFSLocks bool
	// ManagerOf reads the cloud manager out of a stored definition. Optional.
	ManagerOf func(ledger.Definition) haven.Manager
}

// HostConfig holds the recovery settings of one host.
type HostConfig struct {
	// Action overrides Config.Action unless it is empty.
	Action haven.FenceAction
	// HasFenceDevice is set if the host has a fence device or takes a poison pill.
	HasFenceDevice bool
	// DeviceRevision changes when the host's fence devices or their passwords do.
	DeviceRevision uint64
	// PowerOffLimit overrides Config.HostPowerOffLimit unless it is nil. A count of 0 disables the limit.
	PowerOffLimit *fencing.Limit
	// ManualRelease is set if the host gets no VMs after being fenced until an operator releases it.
	ManualRelease bool
	// Zone is the host's failure zone, if it is in one.
	Zone string
	// StopsIsolated is set if the host stops its VMs itself while it is isolated, and StopsStorageLost if its VMs
	// are stopped after they lost their storage for Config.StorageLostDelay. Both are off by default (P4).
	StopsIsolated, StopsStorageLost bool
	// OnShutdown is the host's policy for its VMs when it shuts down.
	OnShutdown ShutdownPolicy
	// FenceAfterShutdown is set if the host is fenced when it is not confirmed off Config.RestartAfterShutdown
	// after it shut down.
	FenceAfterShutdown bool
	// Storage are the devices that cut the host off from its storage.
	Storage []StorageDevice
}

// action returns the fence action configured for a host.
func (c *Config) action(host haven.HostID) haven.FenceAction {
	return cmp.Or(c.Hosts[host].Action, c.Action)
}

// powerOffLimitOf returns the power-off limit of one host.
func (c *Config) powerOffLimitOf(host haven.HostID) fencing.Limit {
	if limit := c.Hosts[host].PowerOffLimit; limit != nil {
		return *limit
	}
	return c.HostPowerOffLimit
}
