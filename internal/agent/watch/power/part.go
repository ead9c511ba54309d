// Package power talks to fence devices, and keeps their readings and how far each is trusted.
package power

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/vmrestart"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Boottime func() time.Duration
	Config   *config.Live
	Host     haven.HostID
	Log      *slog.Logger

	// Fences and Storage are the devices to start with. Build makes them again when settings change;
	// without it they stay.
	Fences  map[haven.HostID][][]Device
	Storage map[haven.HostID][]Device
	Build   Builder
	Secrets *config.Secrets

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

	Readings     *Readings
	Relays       *Relays
	set          atomic.Pointer[deviceSet]
	tests        deviceTests
	testQueue    testQueue
	storageTrust storageTrust
	sensors      sensorReadings
	// barredSenders maps the key of a storage fence device to a time. Until then the device's host may itself be
	// cut off from storage, and must not send a command that cuts off another host; see maySend.
	barredSenders sync.Map
	Reloaded      chan struct{} // signals that passwords may have changed

	announcedBad sync.Map // the keys of the devices whose failure was announced to notify.Everyone
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Devices {
	p := &Devices{d: &d, Relays: newRelays(), Reloaded: make(chan struct{}, 1)}
	set := &deviceSet{config: d.Config.Current(), hosts: map[haven.HostID]hostSet{}, replaced: make(chan struct{})}
	for _, id := range slices.AppendSeq(set.config.HostIDs(), maps.Keys(d.Fences)) {
		if _, done := set.hosts[id]; !done {
			set.hosts[id] = p.prepare(&deviceSet{}, set.config, id, HostDevices{d.Fences[id], d.Storage[id]})
		}
	}
	p.set.Store(set)
	p.Readings = NewReadings(set.levels())
	return p
}
