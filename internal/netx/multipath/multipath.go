// Package multipath is a netx.Stack for hosts that have several addresses. Its users know each host
// by its first address only:
//
//   - A socket on this host's first address listens on all its addresses.
//   - A datagram to a host's first address goes to all its addresses.
//   - A connection to a host's first address takes the best path that works. It is closed when that
//     path fails while another works, because TCP would wait for minutes.
//
// Any other address is passed through unchanged. Paths are probed only when a connection waits for an
// answer, and on request, so working connections cause no traffic.
package multipath

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/netx"
)

// Host is a machine with its addresses, in order of preference.
type Host struct {
	// Name is unique across clusters. Only the host of that name answers a probe.
	Name      string
	Addresses []netip.Addr
}

// Config configures a Stack.
type Config struct {
	Net  netx.Stack
	Self Host
	// ProbePort is a UDP port that every host opens with ListenPacket. Probes share it, and
	// duplicates of its datagrams are dropped.
	ProbePort uint16
	// Interval is the time between two probes. A connection leaves a dead path after six intervals.
	Interval time.Duration
}

// Stack is safe for concurrent use.
type Stack struct {
	cfg     Config
	self    nameSum
	ctx     context.Context // ends with Close
	stop    context.CancelFunc
	running sync.WaitGroup

	mu             sync.Mutex
	localAddresses []netip.Addr
	hosts          map[netip.Addr]Host  // by first address
	peers          map[netip.Addr]*peer // those of hosts that have been in use
	ports          []*port
	senders        map[int]net.PacketConn // see sender
	checks         map[nonce]*check
}

// New returns a stack that knows no other host yet. It does no I/O.
func New(cfg Config) *Stack {
	s := &Stack{
		cfg: cfg, self: sumOf(cfg.Self.Name), localAddresses: cfg.Self.Addresses,
		peers: map[netip.Addr]*peer{}, senders: map[int]net.PacketConn{}, checks: map[nonce]*check{},
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// SetHosts replaces the other hosts. Connections to an address that a host has lost are closed.
// Hosts with one address may be left out.
func (s *Stack) SetHosts(hosts []Host) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hosts = make(map[netip.Addr]Host, len(hosts))
	for _, h := range hosts {
		s.hosts[h.Addresses[0]] = h
	}
	for first, p := range s.peers {
		p.setHost(s.host(first))
		s.dropUnused(p)
	}
}

// host returns the host with a first address. The caller holds s.mu.
func (s *Stack) host(first netip.Addr) Host {
	if h, ok := s.hosts[first]; ok {
		return h
	}
	return Host{Addresses: []netip.Addr{first}}
}

// Bind makes the open sockets listen on the given addresses, and on the first one that the stack began
// with. After an error, such as for an address that no interface has yet, it can be called again.
func (s *Stack) Bind(addresses []netip.Addr) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.localAddresses = addresses; !slices.Contains(addresses, s.primaryAddress()) {
		s.localAddresses = append([]netip.Addr{s.primaryAddress()}, addresses...)
	}
	var errs []error
	for _, p := range s.ports {
		errs = append(errs, p.bind(s.localAddresses)...)
	}
	return errors.Join(errs...)
}

func (s *Stack) primaryAddress() netip.Addr { return s.cfg.Self.Addresses[0] }

// Close closes all listening sockets, and waits for the stack's goroutines. Connections stay open.
func (s *Stack) Close() error {
	s.mu.Lock()
	s.stop()
	ports, senders := slices.Clone(s.ports), slices.Collect(maps.Values(s.senders))
	clear(s.senders)
	s.mu.Unlock()
	var errs []error
	for _, p := range ports {
		errs = append(errs, p.Close())
	}
	for _, c := range senders {
		errs = append(errs, c.Close())
	}
	s.running.Wait()
	return errors.Join(errs...)
}
