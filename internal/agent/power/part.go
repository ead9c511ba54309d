// Package power talks to fence devices, and keeps their readings and how far each is trusted.
package power

import (
	"log/slog"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boottime func() time.Duration
	Config   *config.Live
	Fences   map[haven.HostID][][]Device
	Host     haven.HostID
	Log      *slog.Logger
	Storage  map[haven.HostID][]Device

	Evidence *evidence.Store
	Executor *vmrestart.Executor
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup
	Throttle *obs.Throttle

	Consensus *consensus.Node
	Hosts     *members.List
	Notices   *notices.Sender

	// The functions below come from parts that are built later. They are called only once all parts exist.

	// Reliable reports whether this agent can trust its own observations.
	Reliable func() bool
	// Suspects reports whether the detector suspects a host.
	Suspects func(host haven.HostID) bool
	// Wake triggers a detection pass.
	Wake func()
}

// Devices reaches the fence devices of all hosts, directly or through another agent, and tests
// them.
type Devices struct {
	d *Deps

	Readings *Readings
	Relays   *Relays
	// Levels holds each host's devices with drivers that fall back to a delegate. Direct holds the same
	// devices with their own drivers.
	Levels map[haven.HostID][][]Device
	Direct map[haven.HostID][][]Device
	tests  deviceTests
	// Storage holds each host's devices of fencing.storage, with drivers as in Levels.
	Storage      map[haven.HostID][]Device
	storageTrust storageTrust
	Reloaded     chan struct{} // signals that passwords may have changed
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Devices {
	p := &Devices{d: &d, Readings: NewReadings(d.Fences), Relays: newRelays(), Direct: d.Fences, Reloaded: make(chan struct{}, 1)}
	p.Levels = p.withRelays(d.Fences)
	p.Storage = p.storageWithRelays(d.Storage)
	return p
}
