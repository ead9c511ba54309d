// Package consensus joins gossip, Raft and the ledger. It knows who the master is, and commits
// commands to the ledger.
package consensus

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/consensus/quorum"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/events"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Applied    func(at ledger.Position, entry []byte, words []error)
	Asked      func(entry []byte) (answered func(Outcome))
	Boot       haven.BootID
	Config     *config.Config
	GossipKeys []cluster.Key
	Host       haven.HostID
	Log        *slog.Logger
	Net        netx.Stack
	Raft       election.Storage
	Version    string

	Clock    evidence.Clock
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Mux      *tlsmux.Mux
	Peers    *peer.Calls
	Throttle *obs.Throttle

	Hosts *members.List

	// These come from parts that are built later. They are called only once all parts exist.
	BorrowSnapshots func() (snaps []storagebeat.Snapshot, done func())
	Fail            func(err error)
	Leaving         func() haven.LeaveReason
	Problem         func() *peer.DataDisk
	Redirect        func()
	ReportSoon      func()
	Searched        func() error
	Snapshots       func() []storagebeat.Snapshot
	Wake            func()
}

// Node is this host's place in the cluster: gossip membership, Raft, and commits to the
// ledger.
type Node struct {
	d *Deps

	Events       *events.Log
	Gossip       *cluster.Cluster
	Election     *election.Node
	newest       atomic.Uint64 // generation that a host has told of
	otherMasters atomic.Pointer[[]quorum.OtherMaster]
	Leadership   atomic.Pointer[Leadership] // set while this agent is master and ready
	leadMu       sync.Mutex                 // guards firstLed and coldLed
	firstLed     time.Time                  // when this agent first knew a master
	coldLed      bool                       // and that was itself
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Node {
	p := &Node{d: &d}
	p.Events = events.NewLog()
	return p
}
