// Package kdump receives the messages of hosts that are writing a crash dump, and decides which of
// them prove a crash. Every agent listens, so that a new master has the messages already.
package kdump

import (
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config   *config.Live
	Host     haven.HostID
	Log      *slog.Logger
	Net      netx.Stack
	Throttle *obs.Throttle

	// BootOf returns a host's boot in the ledger, or "".
	BootOf func(haven.HostID) haven.BootID
	// Keys returns the keys that verify tokens.
	Keys func() [][]byte
}

// Listener remembers the latest messages about each host.
type Listener struct {
	d       *Deps
	config  *config.Config // the configuration from which senders was built
	senders map[netip.Addr]haven.HostID

	mu    sync.Mutex
	heard map[haven.HostID]messages
}

// messages holds the arrival times of the latest messages about one boot of a host: of any kind, from the
// stock fence_kdump_send, and with a valid [Token].
type messages struct {
	boot                          haven.BootID
	lastAt, fenceKdumpAt, tokenAt time.Time
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Listener {
	return &Listener{d: &d, heard: map[haven.HostID]messages{}}
}
