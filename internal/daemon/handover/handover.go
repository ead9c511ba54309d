// Package handover defines the file paths and hidden arguments that haven, havend and haven-helper share.
package handover

// WatchdogFile records the state of the watchdog across restarts of the agent. It is on a tmpfs, and
// RuntimeDirectoryPreserve in the unit keeps its directory.
const WatchdogFile = "/run/haven/watchdog"

// FeedsFile is the memory through which agent and helper take turns at feeding the watchdog.
const FeedsFile = "/run/haven/watchdog-feeds"

// CandidatesFile lists the VMs that a master may just have protected, for the storage lease of the next agent.
const CandidatesFile = "/run/haven/lease-candidates"

// LockName is the file in the data directory on which the agent holds an flock.
const LockName = "lock"

// ReportArg is the hidden argument with which 'haven report' runs havend if no agent answers. The
// configuration file follows.
const ReportArg = "bug-report"

// ReleaseArg is the hidden argument with which 'haven reset' runs havend. An AutostartScope and the
// configuration file follow.
const ReleaseArg = "release-vms"

// AutostartScope says which VMs get their libvirt autostart back when a host is reset.
type AutostartScope string

// The values of AutostartScope.
const (
	AutostartCheckOnly   AutostartScope = "check"   // change nothing; fail if this host owns protected VMs in this boot
	AutostartNone        AutostartScope = "none"    // the cluster goes on, and may run any of them elsewhere
	AutostartCurrentBoot AutostartScope = "current" // those that this host owns in this boot
	AutostartAll         AutostartScope = "all"     // also those of earlier boots, because there is no other host
)
