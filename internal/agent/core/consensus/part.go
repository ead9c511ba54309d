// Package consensus joins gossip, Raft and the ledger. It knows who the master is, and commits
// commands to the ledger.
package consensus

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/core/consensus/quorum"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/api/events"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	// TraceApplied is a test hook that is called for each applied log entry. Optional.
	TraceApplied func(at ledger.Position, entry []byte, results []error)
	// OnRaftRequest is an optional test hook. It is called before each commit, and with nil before each
	// leadership check. The function that it returns is called with the result.
	OnRaftRequest func(entry []byte) (answered func(Outcome))
	Boot          haven.BootID
	Config        *config.Live
	GossipKeys    []cluster.Key
	Host          haven.HostID
	Log           *slog.Logger
	Net           netx.Stack
	OpenStore     storeset.Opener // optional
	Raft          election.Storage
	Version       string

	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Mux      *tlsmux.Mux
	Peers    *peer.Calls
	Throttle *obs.Throttle

	Hosts *members.List

	// The functions below come from parts that are built later. They are called only once all parts exist.

	// BorrowSnapshots returns the heartbeat snapshots, which are valid until done is called.
	BorrowSnapshots func() (snaps []storagebeat.Snapshot, done func())
	// Fail stops the agent with an error.
	Fail func(err error)
	// Leaving returns why this agent is shutting down, if it is.
	Leaving func() haven.LeaveReason
	// DataDiskProblem returns what is wrong with the data disk, or nil.
	DataDiskProblem func() *peer.DataDisk
	// MasterMayHaveChanged tells the reporter that the master may have changed.
	MasterMayHaveChanged func()
	// ReportSoon triggers an early report to the master.
	ReportSoon func()
	// CheckStoresSearched returns an error until the stores were searched for an existing ledger.
	CheckStoresSearched func() error
	// Snapshots returns the latest heartbeats from each store.
	Snapshots func() []storagebeat.Snapshot
	// WakeDetector triggers a detection pass.
	WakeDetector func()
	// ServedStorage returns the storage that each hypervisor serves to other hosts.
	ServedStorage func() map[haven.HostID]haven.ServedStorage
}

// Node is this host's place in the cluster: gossip membership, Raft, and commits to the
// ledger.
type Node struct {
	d *Deps

	Events             *events.Log
	Gossip             *cluster.Cluster
	Election           *election.Node
	awaited            awaitedEntries
	pending            pendingCommits
	stored             storedLedger
	reportedGeneration atomic.Uint64 // highest generation that a host has reported
	otherMasters       atomic.Pointer[[]quorum.OtherMaster]
	learnedVoters      atomic.Pointer[peer.VoterList] // from other hosts, while there is no master
	Leadership         atomic.Pointer[Leadership]     // set while this agent is master and ready
	leadMu             sync.Mutex                     // guards firstMaster
	firstMaster        haven.HostID                   // the first that this agent knew
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Node {
	return &Node{d: &d, Events: events.NewLog()}
}
