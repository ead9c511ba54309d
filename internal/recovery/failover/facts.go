// Package failover reports whether a failover would work: the cluster's readiness, the plan for a host's failure,
// and the spare capacity. Package recovery predicts whether a failed host could be confirmed off. This package
// turns those predictions into problems for the operator, each with its cause and its fix.
package failover

import (
	"cmp"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/recovery"
)

// Facts is what the master knows about the cluster.
type Facts struct {
	Now    time.Time
	Master haven.HostID
	// Hosts are the configured hosts, witnesses included, in order.
	Hosts []Host
	// Unconfigured are hosts that the ledger waits for and the configuration does not list.
	Unconfigured []haven.HostID
	// PathLost are the hosts that do not answer at one of their addresses, and PathLostWhy the detail.
	PathLost    []haven.HostID
	PathLostWhy string
	// Starting is set during the start-up grace period.
	Starting bool
	// ShutDown is set while a cluster shutdown keeps the VMs down.
	ShutDown bool
	// Upgrading is set while the ledger is below PulledPlugLevel.
	Upgrading bool
	// PlugAccepted is set if fencing.pulled_plug is operator.
	PlugAccepted bool
	// HungShutdownUndecided is set if the operator has neither allowed the fencing of a host that hangs in its
	// shutdown, nor accepted that its VMs wait.
	HungShutdownUndecided bool
	// HungShutdownOutlastsTrust has the hosts that would be fenced in that case only after Haven's trust in their
	// fence device has ended.
	HungShutdownOutlastsTrust []haven.HostID
	// SettingsInFiles is set if the settings are in each host's haven.yaml, where no command changes them.
	SettingsInFiles bool
	// Stores is how many heartbeat stores are configured.
	Stores            int
	FenceWithoutStore bool
	// Platform has the problems of the cloud manager, each about one host or about all.
	Platform []client.ReadinessProblem
	// Planned is false until the planner has run once.
	Planned bool
	// Networks is the state of the networks that the VMs use.
	Networks Networks
	// LowStorages are the mounts of the VMs that are nearly full.
	LowStorages []recovery.LowStorage
}

// Host is what the master knows about one host.
type Host struct {
	ID      haven.HostID
	Witness bool
	// InService means that the host has registered and is not known to be off.
	InService bool
	// Down means that its agent does not report.
	Down bool
	// Dark means that the host shows no sign of life, but is not confirmed off. Its own VMs cannot restart, but the
	// restarts of other VMs do not wait for its answer.
	Dark bool
	// AgentStopped means that its agent was stopped on purpose. 'haven fence confirm' then needs --force.
	AgentStopped bool
	// Draining means that the host is in maintenance for a roll (a rolling update) or for its removal from the
	// cluster. An operator cannot simply end such a maintenance.
	Draining bool
	VMs      int

	// LibvirtDormant means that libvirt is not running.
	LibvirtDormant bool
	// StoreWorks says whether it reads its own heartbeat back from any store; StoreWhy is why not.
	StoreWorks haven.Tri
	StoreWhy   string
	// Stores are the heartbeat stores as it sees them.
	Stores []peer.StoreView
	// ConfigDiffers means that its shared settings are not the master's.
	ConfigDiffers bool
	// SettingsProblem is why the host has not applied, or has not saved, the settings in the ledger.
	SettingsProblem string
	CertificateEnds time.Time
	// DataDisk is the state of the disk with its data directory, and DataDiskWhy the detail.
	DataDisk    DiskState
	DataDiskWhy string
	// Setup has the faults that it has found in its own set-up.
	Setup peer.Setup
	// Ceph says whether its Ceph daemons may stop.
	Ceph cephhost.Answer
	// BrokenJumboPaths are the paths from it that drop large packets.
	BrokenJumboPaths []peer.JumboPath
	// Health is what is wrong with its storage and helper.
	Health Health
	// DifferentStores names the stores whose ID on this host differs from their ID on most hosts.
	DifferentStores []string
	// Routers names its VMs that are the next hop to a fence device, a store or a voter.
	Routers string
	// Served is the storage that other hosts get from it.
	Served haven.ServedStorage
	// Impostor is why another machine that runs under its name is refused.
	Impostor string
	// OtherMaster is the master that it follows, if that is not this one.
	OtherMaster haven.HostID
	// OtherMasterFix tells the operator how to get back to one master. That depends on which ledger is newer.
	OtherMasterFix string

	// Hang and MainsLoss predict what would happen if the host hung, or if it lost all power, including its BMC's.
	Hang, MainsLoss recovery.Prediction
	// MissingLease is set if it should hold a storage lease, and does not.
	MissingLease *recovery.MissingLease
	// Stranded are its VMs that would not start elsewhere.
	Stranded []VM
	// LostAutostarts names its unprotected VMs whose autostart Haven has left off.
	LostAutostarts []string
	// Overcommitted means that its VMs have more memory than restart.memory_percent allows.
	Overcommitted bool
	// SmallReserve is set if its own programs use much more memory than is reserved for them.
	SmallReserve *recovery.SmallReserve
	// FailingWaits are the start_after conditions of its VMs that would not be met after a failure.
	FailingWaits []recovery.FailingWait
	// ActiveVMs counts the VMs that its heartbeats must list, protected or not.
	ActiveVMs int
	// Unchecked counts its VMs whose needs were not checked on other hosts yet.
	Unchecked int
	// Locks says how long its storage locks would outlive it.
	Locks []client.LockWait
}

// Predicted returns a Host in which only the fields that come from the predictor are filled in.
func Predicted(p *recovery.Predictor, id haven.HostID) Host {
	h := Host{ID: id, InService: p.InService(id), Dark: p.Dark(id), VMs: p.VMs(id), DifferentStores: p.DifferentStores(id)}
	h.Overcommitted, h.AgentStopped = p.Overcommitted(id), p.AgentStopped(id)
	h.ActiveVMs = p.ActiveVMs(id)
	h.Routers = p.Routers(id)
	h.Served = p.Served(id)
	h.FailingWaits = p.FailingWaits(id)
	if small, found := p.SmallReserve(id); found {
		h.SmallReserve = &small
	}
	if missing, found := p.MissingLease(id); found {
		h.MissingLease = &missing
	}
	if alone := []haven.HostID{id}; h.InService {
		h.Hang, h.MainsLoss = p.Predict(id, recovery.Hung, alone), p.Predict(id, recovery.MainsLost, alone)
	}
	return h
}

// StoreWorks says whether a host reads its own heartbeat back from any store, and if not, why.
func StoreWorks(stores []peer.StoreView) (works haven.Tri, why string) {
	works = haven.No
	for _, s := range stores {
		switch {
		case s.Hung:
			why = s.Store + " does not respond"
		case s.OwnReadBack == haven.Yes:
			return haven.Yes, ""
		case s.OwnReadBack == haven.No:
			why = s.Store + ": " + cmp.Or(s.Why, "the heartbeat is not read back")
		default:
			works = haven.Unknown
		}
	}
	if why == "" {
		return haven.Unknown, ""
	}
	return works, why
}

// DiskState says how much room a data directory has.
type DiskState int

// The states of a data directory.
const (
	DiskOK DiskState = iota
	DiskLow
	DiskFull
)

// VM is a VM that would stay down.
type VM struct {
	Name string
	// Hold is the hold that it would get.
	Hold string
	// LocksMayBeReleased is set if the release of the locks on the VM's disks depends on which host becomes the master.
	LocksMayBeReleased bool
	// StorageFails is set if its storage fails on some host. That may be all that keeps it from other hosts.
	StorageFails bool
}
