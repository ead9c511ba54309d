package multipath

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
)

// port is one port with a socket on each of this host's addresses.
type port struct {
	stack   *Stack
	at      netip.AddrPort
	open    func(addr string) (io.Closer, error) // also starts the socket's reader
	sockets map[netip.Addr]io.Closer             // guarded by Stack.mu
	closed  chan struct{}
}

// newPort returns nil unless addr is a fixed port at this host's first address.
func (s *Stack) newPort(addr string) *port {
	at, err := netip.ParseAddrPort(addr)
	if err != nil || at.Addr() != s.primaryAddress() || at.Port() == 0 {
		return nil
	}
	return &port{stack: s, at: at, sockets: map[netip.Addr]io.Closer{}, closed: make(chan struct{})}
}

// start opens the sockets. The first address may be missing if another is there, as on a host that
// boots while its management link is down.
func (p *port) start() error {
	s := p.stack
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return net.ErrClosed
	}
	first := errors.Join(p.bind([]netip.Addr{s.primaryAddress()})...)
	if first == nil || errors.Is(first, syscall.EADDRNOTAVAIL) {
		p.bind(s.localAddresses) // Bind reports what fails here.
	}
	if len(p.sockets) == 0 {
		return first
	}
	s.ports = append(s.ports, p)
	return nil
}

// bind opens and closes sockets to match the addresses. The caller holds Stack.mu.
func (p *port) bind(addresses []netip.Addr) (errs []error) {
	for addr, socket := range p.sockets {
		if !slices.Contains(addresses, addr) {
			errs = append(errs, socket.Close())
			delete(p.sockets, addr)
		}
	}
	for _, addr := range addresses {
		if p.sockets[addr] != nil {
			continue
		}
		if socket, err := p.open(netip.AddrPortFrom(addr, p.at.Port()).String()); err != nil {
			errs = append(errs, err)
		} else {
			p.sockets[addr] = socket
		}
	}
	return errs
}

func (p *port) Close() error {
	s := p.stack
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.ports, p)
	if i < 0 {
		return nil
	}
	s.ports = slices.Delete(s.ports, i, i+1)
	close(p.closed)
	return errors.Join(p.bind(nil)...)
}

type listener struct {
	*port
	accepted chan attempt
}

// Listen opens a listener. If addr is on this host's first address, it listens on all its addresses.
func (s *Stack) Listen(network, addr string) (net.Listener, error) {
	l := &listener{s.newPort(addr), make(chan attempt)}
	if l.port == nil {
		return s.cfg.Net.Listen(network, addr)
	}
	l.open = func(addr string) (io.Closer, error) {
		socket, err := s.cfg.Net.Listen(network, addr)
		if err == nil {
			s.running.Go(func() { l.accept(socket) })
		}
		return socket, err
	}
	if err := l.start(); err != nil {
		return nil, err
	}
	return l, nil
}

// accept passes errors on too, so the caller of Accept sets the pace of retries.
func (l *listener) accept(socket net.Listener) {
	for {
		conn, err := socket.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		select {
		case l.accepted <- attempt{conn: conn, err: err}:
		case <-l.closed:
			if err == nil {
				_ = conn.Close()
			}
			return
		}
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }
