package agent

import (
	"log/slog"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// powerDeps is what this package needs from the host and from other parts of the agent.
type powerDeps struct {
	Boottime func() time.Duration
	Config   *config.Config
	Fences   map[haven.HostID][][]FenceDevice
	Host     haven.HostID
	Log      *slog.Logger

	Evidence *evidence
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus *consensusNode
	Hosts     *membersList
	Notices   *noticesSender

	// These come from parts that are built later. They are called only once all parts exist.
	Reliable func() bool
	Suspects func(host haven.HostID) bool
	Wake     func()
}

// powerDevices reaches the fence devices of all hosts, directly or through another agent, and tests
// them.
type powerDevices struct {
	d *powerDeps

	power  *power
	relays *relays
	// ownFences are the devices as this host reaches them. Fences can also go through another agent.
	fences    map[haven.HostID][][]FenceDevice
	ownFences map[haven.HostID][][]FenceDevice
	devices   deviceTests
	reloaded  chan struct{} // secrets may be others now
}

// newPowerPart returns the part without starting it. It does no I/O.
func newPowerPart(d powerDeps) *powerDevices {
	p := &powerDevices{d: &d}
	p.power, p.relays, p.reloaded = newPower(d.Fences), newRelays(), make(chan struct{}, 1)
	p.ownFences, p.fences = d.Fences, p.throughOthers(d.Fences)
	return p
}
