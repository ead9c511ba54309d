package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Config holds what the operator chose.
type Config struct {
	Action  haven.FenceAction                  // cluster-wide default
	Actions map[haven.HostID]haven.FenceAction // overrides
	Devices map[haven.HostID]bool              // hosts that have a fence device
	// DeviceRevisions changes for a host when its fence devices or their passwords do.
	DeviceRevisions map[haven.HostID]uint64
	// Cap is the limit on power-downs in the whole cluster (P6).
	Cap fencing.Limit
	// HostCap is the limit on power-downs of one host, and HostCaps what differs for
	// some. A count of 0 is no limit of its own.
	HostCap  fencing.Limit
	HostCaps map[haven.HostID]fencing.Limit
	// ManualRelease are the hosts that, once they were fenced, are given no VMs
	// until an operator releases them.
	ManualRelease map[haven.HostID]bool
	// DumpWait and DumpMax postpone a power-off for a crash dump; see dumpHold. 0: no postponement.
	DumpWait, DumpMax time.Duration
	// ReportAfter is how long a trouble that leads to no action must last
	// before it becomes an incident. It keeps blips out of the ledger.
	ReportAfter time.Duration
	// ReturnAfter is how long a host must be healthy before its incident ends.
	ReturnAfter time.Duration
	// AbsenceAge is the most that a host's confirmation "I do not have it" may be old
	// when an order is committed.
	AbsenceAge time.Duration
	// DarkAfter is how long a host must show no activity to count as dark; 0 means never.
	// WaitForDark makes every start wait for dark hosts too.
	DarkAfter   time.Duration
	WaitForDark bool
	// HasStores is set if hosts write heartbeats.
	HasStores bool
	// UnknownAfter is how long an order may be out, at a host that does not
	// answer, before it is called a hold.
	UnknownAfter time.Duration
	// Limits bounds placements.
	Limits vmrestart.PlanLimits
	// ReserveMiB is the memory of each host that VMs may not use, and OverheadMiB
	// what each VM takes on its host beyond its own memory.
	ReserveMiB, OverheadMiB uint64
	// MemoryPercent is how much of a host's memory its VMs may have together; 0 is 100.
	MemoryPercent uint64
	// StartsTotal is the most starts in flight in the whole cluster; 0: no limit.
	StartsTotal int
	// Zones are what hosts fail together with. A host without one is in none.
	Zones map[haven.HostID]string
	// Protect says whether running persistent VMs are protected without being
	// asked.
	ProtectAll bool
	// HoldAlarmAfter is how long a hold may last before it is an alarm, and
	// HoldAlarmEvery how often it is one again. 0: never.
	HoldAlarmAfter, HoldAlarmEvery time.Duration
	// StopsIsolated are the hosts that stop their VMs themselves while they are
	// isolated, and StopsStorageLost those whose VMs are stopped after they
	// lost their storage for StorageLostDelay. Both are empty by default (P4).
	StopsIsolated, StopsStorageLost map[haven.HostID]bool
	StorageLostDelay                time.Duration
	// MovesPerHost and MovesTotal bound the live migrations at once. Failback says
	// that VMs return to the host that they left for planned work.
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
	// OnShutdown is what becomes of the VMs of a host that shuts down, and
	// ShutdownTimeout how long a guest is given then.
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

// action is what is configured to be done to a failed host.
func (c *Config) action(host haven.HostID) haven.FenceAction {
	if a, ok := c.Actions[host]; ok {
		return a
	}
	return c.Action
}

// hostCap is the limit on power-downs of one host.
func (c *Config) hostCap(host haven.HostID) fencing.Limit {
	if limit, ok := c.HostCaps[host]; ok {
		return limit
	}
	return c.HostCap
}
