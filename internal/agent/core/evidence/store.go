// Package evidence stores what an agent has heard of other hosts: their reports, probe results
// and the master's answers. Reports and probes write to it; detection and the master read it.
package evidence

import (
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
)

// Store holds the reports that this agent received and the results of its probes. Its size is bounded by
// the number of hosts. It is safe for concurrent use.
type Store struct {
	Startup   Startup
	LastAlive lastalive.Tracker

	mu      sync.Mutex
	reports map[haven.HostID]*HostReport
	probes  map[haven.HostID][]detector.Probe
	// heartbeats holds what neighbours read of a suspect's heartbeats, by suspect and observer.
	heartbeats map[haven.HostID]map[haven.HostID]NeighbourHeartbeats
	// rejections holds the last identity of each host that the ledger rejected.
	rejections map[haven.HostID]rejection
	// rejectedReports holds the latest reports of hosts that the ledger rejected.
	rejectedReports map[haven.HostID]*HostReport
	// protected holds the list of protected VMs that each host was sent last.
	protected map[haven.HostID]ProtectedList
	// lastAck is the master's last answer to this agent; previousMasterAck is that of the previous master.
	lastAck, previousMasterAck Ack
}

// NewStore returns an empty store.
func NewStore() *Store {
	return &Store{
		reports: map[haven.HostID]*HostReport{}, probes: map[haven.HostID][]detector.Probe{},
		rejections:      map[haven.HostID]rejection{},
		heartbeats:      map[haven.HostID]map[haven.HostID]NeighbourHeartbeats{},
		rejectedReports: map[haven.HostID]*HostReport{}, protected: map[haven.HostID]ProtectedList{},
	}
}

// ForgetReports drops everything that this agent collected as the master. Call it when the term ends.
func (e *Store) ForgetReports() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.reports = map[haven.HostID]*HostReport{}
	clear(e.rejections)
	clear(e.heartbeats)
	clear(e.rejectedReports)
	clear(e.protected)
}

// Forget drops everything about a host that was removed from the cluster.
func (e *Store) Forget(host haven.HostID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.reports, host)
	delete(e.probes, host)
	delete(e.heartbeats, host)
	delete(e.rejections, host)
	delete(e.rejectedReports, host)
	delete(e.protected, host)
	for _, byObserver := range e.heartbeats {
		delete(byObserver, host)
	}
}
