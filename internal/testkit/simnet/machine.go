package simnet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
)

// Machine is one computer.
type Machine struct {
	n       *Net
	addrs   []netip.Addr
	noRoute netip.Prefix
	power   bool
	frozen  bool
	held    []func() // what waits for the machine to go on
	procs   map[*Process]struct{}
	streams map[netip.AddrPort]*Listener
	packets map[netip.AddrPort]*PacketConn
	port    int // the last ephemeral port assigned
	sent    map[int]uint64
}

// Process is the netx.Stack of one run of a program on a machine. It stops working
// after Kill or a power loss.
type Process struct {
	m     *Machine
	dead  bool
	conns map[*Conn]struct{}
	lists map[*Listener]struct{}
	socks map[*PacketConn]struct{}
}

// Sent returns the bytes that the machine has sent as a client or server of a port.
func (m *Machine) Sent(port int) uint64 {
	m.n.mu.Lock()
	defer m.n.mu.Unlock()
	return m.sent[port]
}

// count adds sent bytes to the service's port. That is the lower of the two ports,
// because the higher one is ephemeral.
func (m *Machine) count(local, remote, octets int) { m.sent[min(local, remote)] += uint64(octets) }

// ClaimAddress makes new connections and packets go to this machine, if several have its address.
func (m *Machine) ClaimAddress() {
	m.n.mu.Lock()
	defer m.n.mu.Unlock()
	for _, addr := range m.addrs {
		m.n.machines[addr] = m
	}
}

// SetAddresses replaces the machine's addresses. Those with the same first 16 bits are on one network.
func (m *Machine) SetAddresses(addrs ...netip.Addr) {
	m.n.mu.Lock()
	for _, addr := range m.addrs {
		delete(m.n.machines, addr)
	}
	m.addrs = addrs
	m.n.mu.Unlock()
	m.ClaimAddress()
}

// DropRoute makes everything vanish that the machine sends to the network of an address.
func (m *Machine) DropRoute(to netip.Addr) {
	m.n.mu.Lock()
	defer m.n.mu.Unlock()
	m.noRoute = netip.PrefixFrom(to, 16)
}

// source returns the address from which the machine sends to another: the one on that network, or else its first.
// It is invalid without a route.
func (m *Machine) source(to netip.Addr) netip.Addr {
	if m.noRoute.Contains(to) {
		return netip.Addr{}
	}
	for _, addr := range m.addrs {
		if netip.PrefixFrom(addr, 16).Contains(to) {
			return addr
		}
	}
	return m.addrs[0]
}

// boundTo returns the socket that receives at an address, or nil.
func boundTo[S any](sockets map[netip.AddrPort]*S, at netip.AddrPort) *S {
	if s := sockets[at]; s != nil {
		return s
	}
	return sockets[netip.AddrPortFrom(netip.IPv4Unspecified(), at.Port())]
}

// PowerOn lets a machine take part.
func (m *Machine) PowerOn() {
	m.n.mu.Lock()
	defer m.n.mu.Unlock()
	m.power, m.frozen = true, false
}

// PowerOff kills all processes without notifying their peers.
func (m *Machine) PowerOff() {
	m.n.mu.Lock()
	defer m.n.mu.Unlock()
	m.power, m.frozen, m.held = false, false, nil
	for p := range m.procs {
		p.end(false)
	}
}

// Freeze freezes or resumes a machine. All traffic to and from a frozen machine is queued.
// Its programs keep running, but that is not visible on the network.
func (m *Machine) Freeze(frozen bool) {
	m.n.mu.Lock()
	defer m.n.mu.Unlock()
	if m.frozen == frozen {
		return
	}
	m.frozen = frozen
	if !frozen {
		for _, f := range m.held {
			m.n.later(0, f)
		}
		m.held = nil
	}
}

// gate does f now, or when the frozen machine goes on.
func (m *Machine) gate(f func()) {
	if !m.frozen {
		f()
		return
	}
	m.held = append(m.held, f)
}

// gatePacket is like gate, but drops the packet if the queue is full.
func (m *Machine) gatePacket(f func()) {
	if !m.frozen || len(m.held) < maxQueued {
		m.gate(f)
	}
}

// Process starts a program.
func (m *Machine) Process() *Process {
	m.n.mu.Lock()
	defer m.n.mu.Unlock()
	p := &Process{m: m, dead: !m.power, conns: map[*Conn]struct{}{}, lists: map[*Listener]struct{}{}, socks: map[*PacketConn]struct{}{}}
	m.procs[p] = struct{}{}
	return p
}

// Kill ends a process as SIGKILL does: its peers get a reset, its ports refuse.
func (p *Process) Kill() {
	p.m.n.mu.Lock()
	defer p.m.n.mu.Unlock()
	p.end(true)
}

func (p *Process) end(reset bool) {
	if p.dead {
		return
	}
	p.dead = true
	delete(p.m.procs, p)
	for c := range p.conns {
		if reset {
			c.sendReset()
		}
		c.fail(syscall.ENETDOWN)
	}
	for l := range p.lists {
		l.close()
	}
	for s := range p.socks {
		s.close()
	}
}

// bind checks an address to listen on and finds a port.
func (p *Process) bind(addr string) (netip.AddrPort, error) {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return ap, err
	}
	switch {
	case p.dead:
		return ap, syscall.ENETDOWN
	case !slices.Contains(p.m.addrs, ap.Addr()) && !ap.Addr().IsUnspecified():
		return ap, syscall.EADDRNOTAVAIL
	case ap.Port() != 0:
		return ap, nil
	}
	return netip.AddrPortFrom(ap.Addr(), uint16(p.m.anyPort())), nil
}

func (m *Machine) anyPort() int {
	m.port++
	if m.port > 65535 {
		m.port = 32768
	}
	return m.port
}

// Listen opens a stream listener.
func (p *Process) Listen(network, addr string) (net.Listener, error) {
	p.m.n.mu.Lock()
	defer p.m.n.mu.Unlock()
	at, err := p.bind(addr)
	if err == nil && boundTo(p.m.streams, at) != nil {
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", network, addr, err)
	}
	l := &Listener{p: p, at: at, backlog: make(chan *Conn, 128), closed: make(chan struct{})}
	p.m.streams[at] = l
	p.lists[l] = struct{}{}
	return l, nil
}

// ListenPacket opens a datagram socket.
func (p *Process) ListenPacket(network, addr string) (net.PacketConn, error) {
	p.m.n.mu.Lock()
	defer p.m.n.mu.Unlock()
	at, err := p.bind(addr)
	if err == nil && boundTo(p.m.packets, at) != nil {
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", network, addr, err)
	}
	s := newPacketConn(p, at)
	p.m.packets[at] = s
	p.socks[s] = struct{}{}
	return s, nil
}

// DialContext connects a stream. A refusal comes at once; where nobody answers,
// it is tried again until the context ends.
func (p *Process) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, opError("dial", network, addr, err)
	}
	n := p.m.n
	n.mu.Lock()
	if p.dead {
		n.mu.Unlock()
		return nil, opError("dial", network, addr, syscall.ENETDOWN)
	}
	c := newConn(p, netip.AddrPortFrom(p.m.source(to.Addr()), uint16(p.m.anyPort())), to)
	c.knock(0)
	n.mu.Unlock()
	select {
	case <-c.opened:
		n.mu.Lock()
		err = c.err
		n.mu.Unlock()
		if err != nil {
			return nil, opError("dial", network, addr, err)
		}
		return c, nil
	case <-ctx.Done():
	}
	n.mu.Lock()
	c.fail(os.ErrDeadlineExceeded)
	n.mu.Unlock()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, opError("dial", network, addr, os.ErrDeadlineExceeded)
	}
	return nil, opError("dial", network, addr, ctx.Err())
}

// opError wraps an error as package net does.
func opError(op, network, addr string, err error) error {
	var at net.Addr
	if ap, perr := netip.ParseAddrPort(addr); perr == nil {
		at = net.TCPAddrFromAddrPort(ap)
	}
	if no, ok := errors.AsType[syscall.Errno](err); ok {
		err = os.NewSyscallError(op, no)
	} else if !errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("simulated network: %w", err)
	}
	return &net.OpError{Op: op, Net: network, Addr: at, Err: err}
}
