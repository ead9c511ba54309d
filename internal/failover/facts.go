// Package failover answers one question for each host: would its VMs be restarted if it
// hung now, or if it lost power together with its BMC? If not, it names the cause and the fix.
//
// It asks nothing itself. The facts come from the parts that would act in a real failure:
// the detector, the recovery's holds, the tests of fence devices and the planner.
package failover

import (
	"cmp"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/plain"
)

// Facts is what the master knows about the cluster.
type Facts struct {
	Now    time.Time
	Master haven.HostID
	// Holds stop recovery in the whole cluster.
	Holds []haven.Hold
	// Hosts are the configured hosts, witnesses included, in order.
	Hosts []Host
	// Unconfigured are hosts that the ledger waits for and the configuration does not list.
	Unconfigured []haven.HostID
	// AtFailureLimit means that one more failed host would close the mass-failure limit.
	AtFailureLimit bool
	// Stores is how many heartbeat stores are configured.
	Stores            int
	FenceWithoutStore bool
	// Platform has the problems of the cloud manager, each about one host or about all.
	Platform []client.ReadinessProblem
	// Planned is false until the planner has run once.
	Planned bool
}

// Host is what the master knows about one host.
type Host struct {
	ID      haven.HostID
	Witness bool
	// InService means that it has registered and is not known to be off.
	InService bool
	// Down means that it counts as failed already.
	Down bool
	// Silent means that nothing tells which VMs it runs, so that every restart would wait for it.
	Silent bool
	// Dark means that it is silent and shows no sign of life, so that only its own VMs wait.
	Dark bool
	VMs  int

	// Libvirt is why its VMs cannot be listed; empty when they can. LibvirtDormant means that
	// its files still show which VMs it cannot have.
	Libvirt        string
	LibvirtDormant bool
	// StoreWorks says whether it reads its own heartbeat back from any store; StoreWhy is why not.
	StoreWorks haven.Tri
	StoreWhy   string
	// ConfigDiffers means that its shared settings are not the master's.
	ConfigDiffers bool
	// SettingsProblem is why it does not run, or has not saved, the ledger's settings.
	SettingsProblem string
	CertificateEnds time.Time
	// DataDisk is the state of the disk with its data directory, and DataDiskWhy the detail.
	DataDisk    DiskState
	DataDiskWhy string
	// Health is what is wrong with its storage and helper.
	Health Health
	// Impostor is why another machine that runs under its name is refused.
	Impostor string
	// OtherMaster is the master that it follows, if that is not this one.
	OtherMaster haven.HostID
	// OtherMasterFix is the way out, which depends on whose ledger is the newer one.
	OtherMasterFix string

	// NoMajority says why there would be no master without it; empty if there would be one.
	NoMajority string
	// FenceHold is why it would not be powered off, whatever its devices do.
	FenceHold haven.Hold
	// Levels are its fence devices. All devices of one level are needed for a proof.
	Levels [][]Device
	// Watchdog means that its watchdog is armed, which proves its end without any device.
	Watchdog bool
	// Storage is nil without fencing.storage.
	Storage *StorageCut

	// Stranded are its VMs that would not start elsewhere.
	Stranded []VM
	// Unchecked counts its VMs whose needs were not checked on other hosts yet.
	Unchecked int
	// Locks says how long its storage locks would outlive it.
	Locks []client.LockWait
}

// StoreWorks says whether a host reads its own heartbeat back from any store, and if not, why.
func StoreWorks(stores []peer.StoreView) (works haven.Tri, why string) {
	works = haven.No
	for _, s := range stores {
		switch {
		case s.Hung:
			why = s.Store + " does not respond"
		case s.OwnBack == haven.Yes:
			return haven.Yes, ""
		case s.OwnBack == haven.No:
			why = s.Store + ": " + cmp.Or(plain.Clause(s.Why, nil), "the heartbeat is not read back")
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

// Device is a fence device and the result of its latest test.
type Device struct {
	Name string
	// BMC means that it loses power together with the host.
	BMC     bool
	Tested  bool
	Failure fencing.Failure
	// Trusted means that its "off" would be a proof; Why is why not.
	Trusted bool
	Why     string
}

// VM is a VM that would stay down.
type VM struct {
	Name string
	// Hold is the hold that it would get.
	Hold string
}
