package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// Cause is how a host fails. With each cause, nothing is heard from it any more.
type Cause string

// The causes.
const (
	Hung      Cause = "hung"       // its BMC reports on
	PowerLost Cause = "power-lost" // its BMC reports off
	MainsLost Cause = "mains-lost" // its BMC is dead too; outlets still answer
)

// Causes returns all causes.
func Causes() []Cause { return []Cause{Hung, PowerLost, MainsLost} }

// Facts is what a prediction needs beyond the machine's own input.
type Facts struct {
	Hosts  map[haven.HostID]HostFacts
	Voters []haven.HostID
	// NextHops has the network next hops of each voter that has reported any.
	NextHops map[haven.HostID]NextHops
	// Served has the storage that hypervisors serve to other hosts.
	Served map[haven.HostID]haven.ServedStorage
	// VotingStore names the store that votes besides two Voters, if any.
	VotingStore string
	Detector    detector.Config
	// Living is the number of hosts that count when a master checks whether it reaches enough of the cluster.
	Living int
	// FailuresLeft is how many more hosts may fail within the mass-failure limit.
	FailuresLeft int
	// Election is how long the cluster is without a master after the master fails. DiskIdle is how long disks must be
	// unchanged to count as idle. Probe is how long the probe of a host takes once its BMC has reported "off".
	Election, DiskIdle, Probe time.Duration
	// LeaseTerm is the term of a new storage lease.
	LeaseTerm time.Duration
}

// HostFacts describes one host.
type HostFacts struct {
	// Levels are the host's fence devices, grouped by fencing level, and Storage are its devices in fencing.storage.
	// Their test results come from the other hosts.
	Levels  [][]Device
	Storage []Device
	// Reached is set if the master counts this host among those that it reaches; see Facts.Living.
	Reached bool
	// MasterLinkDown is set if only the host's link to the current master is broken. It would report to a new
	// master.
	MasterLinkDown bool
	// Flaps is set while its verdict keeps changing, and StoreFlaps while one of its stores keeps dropping out.
	Flaps, StoreFlaps bool
	// Troubled is set if it already counts against the mass-failure limit.
	Troubled bool
	// Votes is set if it is a voter that answers the master. Behind is set if it does not store new entries.
	Votes, Behind bool
	// Joining is set if it has returned so recently that it may still be behind without a fault.
	Joining bool
	// AddressMissing is set if it reports that no interface has its address.
	AddressMissing bool
	// DataDiskFull is set if this voter cannot write to its data directory. Its agent then exits at the next election.
	DataDiskFull bool
	// Unreachable are the voters that this voter cannot call.
	Unreachable []haven.HostID
	// StoreVoteError is why this voter could not lead with a store's vote.
	StoreVoteError string
	// Stores says for each store whether the host reads its own heartbeat back.
	Stores map[string]haven.Tri
	// WritesArrive is set for the master if another voter sees its heartbeat advance.
	WritesArrive bool
	// StoreIDs has the IDs of those stores, where they are known.
	StoreIDs map[string]string
	// NoRecordOf are the hosts whose agent has no heartbeat record on any store that works for this voter.
	NoRecordOf []haven.HostID
	// DisksUnseen is why no other host could tell that its VMs' disks are idle.
	DisksUnseen string
	// Dormant is the inventory with which the host answers queries while its libvirt is stopped, and otherwise nil.
	Dormant *haven.Inventory
	// LeaseStandby is why it has withdrawn its storage lease for now. LeaseAwaited is set if it has no lease for another
	// reason, but has had little time to declare one.
	LeaseStandby string
	LeaseAwaited bool
}

// Device is a fence device and the result of its latest test.
type Device struct {
	Name string
	// BMC means that it loses power together with the host.
	BMC bool
	// DropsLocks means that its storage cut also ends the host's locks.
	DropsLocks bool
	// ProvesByCompletion means that the device confirms a host off only by completing a command. Its status is no proof.
	ProvesByCompletion bool
	Tested             bool
	Took               time.Duration
	Failure            fencing.Failure
	// NewPin is the fingerprint of the device's public key, if that differs from the one pinned in the settings.
	NewPin string
	// RefusedOn is the voter whose test produced Failure, if the master's own test did not fail.
	RefusedOn haven.HostID
	// Trusted means that its "off" would be a proof; Why is why not.
	Trusted bool
	Why     string
	// Identified means that it reports the GUID that the ledger has for the host.
	Identified bool
}

// Assumed durations, for what has not been measured.
const (
	guessedStart = 5 * time.Second // for a VM to start
	guessedOff   = 4 * time.Second // for a BMC to power a host off
	// deadBMCTimeout is how long two readings of a dead BMC take to time out.
	deadBMCTimeout = 20 * time.Second
)

// startTook returns the median duration of the latest start of each VM, and the number of those
// starts. Without any, the duration is a guess.
func startTook(s *ledger.State) (time.Duration, int) {
	var all []time.Duration
	for _, vm := range s.VMs {
		if o := vm.Order; o != nil && o.Status == haven.OrderStarted && o.ReportedAt.After(o.CommittedAt) {
			all = append(all, o.ReportedAt.Sub(o.CommittedAt))
		}
	}
	return median(all, guessedStart), len(all)
}

// fenceTook returns the median duration of the power-offs in the ledger, or a guess.
func fenceTook(s *ledger.State) time.Duration {
	var all []time.Duration
	for _, in := range s.Incidents {
		for _, f := range in.Attempts {
			if f.Proved && f.EndedAt.After(f.BegunAt) {
				all = append(all, f.EndedAt.Sub(f.BegunAt))
			}
		}
	}
	return median(all, guessedOff)
}

func median(all []time.Duration, guess time.Duration) time.Duration {
	if len(all) == 0 {
		return guess
	}
	slices.Sort(all)
	return all[len(all)/2]
}
