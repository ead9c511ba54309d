// Package paths keeps this agent's sockets in step with the hosts' addresses, and warns of network
// paths that have failed. Package multipath chooses the paths.
package paths

import (
	"context"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/multipath"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/pki"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID
	Log    *slog.Logger
	// Net is the host's own network, below Stack.
	Net netx.Stack
	// Address is the first address that the agent started with.
	Address     netip.Addr
	Credentials *pki.Credentials
	// PathMTU returns the MTU towards an address. Only RunMTUTests needs it.
	PathMTU func(netip.Addr) int

	Evidence *evidence.Store
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Stack    *multipath.Stack
	Throttle *obs.Throttle

	Consensus *consensus.Node
	Hosts     *members.List
	Notices   *notices.Sender
	Settings  *settings.Store

	// Leave announces that the agent stops, and Leaving returns what it has announced.
	Leave   func(context.Context, haven.LeaveReason) error
	Leaving func() haven.LeaveReason
}

// Monitor watches the network paths from this host to others.
type Monitor struct {
	d *Deps

	lost        atomic.Pointer[[]peer.LostPath]
	brokenJumbo atomic.Pointer[[]peer.JumboPath]
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Monitor { return &Monitor{d: &d} }

// NewStack returns the network for traffic between agents. It does no I/O.
func NewStack(net netx.Stack, cfg *config.Config, self haven.HostID) *multipath.Stack {
	s := multipath.New(multipath.Config{
		Net: net, Self: hostOf(cfg, self), ProbePort: uint16(cfg.Gossip.Port),
		// Raft's connections then leave a dead path within half of the master's lease.
		Interval: max(cfg.Raft.Lease/20, 10*time.Millisecond),
	})
	s.SetHosts(multihomed(cfg))
	return s
}

func hostOf(cfg *config.Config, id haven.HostID) multipath.Host {
	return multipath.Host{Name: cfg.Cluster + "/" + string(id), Addresses: cfg.Hosts[id].Addresses()}
}

func multihomed(cfg *config.Config) (hosts []multipath.Host) {
	for id, h := range cfg.Hosts {
		if len(h.OtherAddresses) > 0 {
			hosts = append(hosts, hostOf(cfg, id))
		}
	}
	return hosts
}
