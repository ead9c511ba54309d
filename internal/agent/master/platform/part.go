// Package platform makes the master's calls to a cloud manager, such as OpenStack or CloudStack. It carries out the
// decisions of package takeover, which has the cloud manager restart the guests of a failed host. It also checks
// periodically that such a takeover would work.
package platform

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// Opener makes the client of a cloud manager. It reads the credentials, but sends nothing.
type Opener func(config.Platform) (vmrestart.Platform, error)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID
	Log    *slog.Logger
	Open   Opener

	Ledger    *ledger.Store
	Consensus *consensus.Node
	Notices   *notices.Sender
	// Hosts returns the master's current view of each host, or nil if the term is over.
	Hosts func(*consensus.Leadership) map[haven.HostID]recovery.HostView
	// Recovery returns the settings of the recovery machine.
	Recovery func() recovery.Config
}

// Manager is this agent's connection to the cloud manager.
type Manager struct {
	d Deps

	opened atomic.Pointer[openedClient]
	survey atomic.Pointer[survey]
}

// openedClient is a client, or why there is none, and the settings that it was made from.
type openedClient struct {
	cfg    config.Platform
	client vmrestart.Platform
	err    error
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Manager { return &Manager{d: d} }

// open makes a new client. If that fails while the settings are the same, the old one stays in use.
func (p *Manager) open(cfg config.Platform) {
	next := &openedClient{cfg: cfg, err: errors.New("this agent was built without cloud managers")}
	if p.d.Open != nil {
		next.client, next.err = p.d.Open(cfg)
	}
	old := p.opened.Load()
	if next.err != nil && (old == nil || old.err == nil || old.err.Error() != next.err.Error()) {
		p.d.Log.Error("cannot set up the cloud manager's client", "error", next.err)
	}
	if next.err == nil || old == nil || old.err != nil || old.cfg != cfg {
		p.opened.Store(next)
	}
}

// call runs f with the client, within the configured timeout.
func (p *Manager) call(ctx context.Context, f func(context.Context, vmrestart.Platform) error) error {
	cfg := p.d.Config.Current().Platform
	o := p.opened.Load()
	switch {
	case o == nil || o.cfg != cfg:
		return errors.New("the client is not set up yet")
	case o.err != nil:
		return o.err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	return f(ctx, o.client)
}
