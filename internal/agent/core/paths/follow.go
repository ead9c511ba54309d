package paths

import (
	"context"
	"errors"
	"net/netip"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/netx"
)

// ErrNewAddress is returned by Agent.Run when the host's first address has changed. The agent must be
// started again, because gossip and Raft cannot change their own address.
var ErrNewAddress = errors.New("this host has a new address")

const (
	// bindRetry is the pause after an address could not be used.
	bindRetry = 2 * time.Second
	// restartDelay lets a master pass its own new address on, and answer the operator.
	restartDelay = 3 * time.Second
	leaveTimeout = 6 * time.Second
)

// Follow applies each change of the hosts' addresses, until ctx ends or it returns ErrNewAddress.
func (m *Monitor) Follow(ctx context.Context) error {
	for {
		cfg, replaced := m.d.Config.Watch()
		m.d.Stack.SetHosts(multihomed(cfg))
		self := cfg.Hosts[m.d.Host]
		var retry, restart <-chan time.Time
		if err := m.d.Stack.Bind(self.Addresses()); err != nil {
			m.d.Throttle.Warn(ctx, m.d.Log, "addresses", "cannot listen on one of this host's addresses; see 'haven doctor'", "error", err)
			retry = time.After(bindRetry)
		}
		if self.Address != m.d.Address {
			retry, restart = nil, time.After(restartDelay)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-replaced:
		case <-retry:
		case <-restart:
			// Restart only if the agent can start with the new address. Otherwise keep running, so that corrected
			// settings can still reach this host.
			if m.d.Settings.Saved() && !AddressUnassigned(m.d.Net, self.Address) && m.d.Leaving() == haven.LeaveNone {
				m.leave(ctx, self.Address)
				return ErrNewAddress
			}
		}
	}
}

func (m *Monitor) leave(ctx context.Context, next netip.Addr) {
	m.d.Log.Info("restarting the agent with this host's new address", "address", next, "was", m.d.Address)
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := m.d.Leave(ctx, haven.LeaveStopped); err != nil {
		m.d.Log.Warn("could not notify all hosts that this agent is restarting", "error", err)
	}
}

// AddressUnassigned reports whether addr is assigned to none of this host's interfaces.
func AddressUnassigned(net netx.Stack, addr netip.Addr) bool {
	socket, err := net.ListenPacket("udp", members.HostPort(addr, 0))
	if err == nil {
		_ = socket.Close() // It was never used.
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT)
}
