package multipath

import (
	"errors"
	"hash/maphash"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// maxDatagram is the length at which datagrams are cut.
	maxDatagram = 4096
	// maxQueued bounds the datagrams that wait for ReadFrom. Probes are answered until it is reached.
	maxQueued = 64
	// sendTimeout bounds the wait for room in a socket's buffer.
	sendTimeout = 10 * time.Millisecond
)

// packetConn is a datagram socket on all of this host's addresses. It has no deadlines.
type packetConn struct {
	*port
	in chan datagram

	mu     sync.Mutex
	seed   maphash.Seed
	recent [16]uint64 // hashes of the last datagrams
	next   int
}

type datagram struct {
	data []byte
	from net.Addr
	err  error
}

// ListenPacket opens a datagram socket. If addr is on this host's first address, it listens on all its addresses.
func (s *Stack) ListenPacket(network, addr string) (net.PacketConn, error) {
	c := &packetConn{port: s.newPort(addr), in: make(chan datagram, maxQueued), seed: maphash.MakeSeed()}
	if c.port == nil {
		return s.cfg.Net.ListenPacket(network, addr)
	}
	c.open = func(addr string) (io.Closer, error) {
		socket, err := s.cfg.Net.ListenPacket(network, addr)
		if err == nil {
			s.running.Go(func() { c.read(socket) })
		}
		return socket, err
	}
	if err := c.start(); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *packetConn) read(socket net.PacketConn) {
	buf := make([]byte, maxDatagram)
	for {
		n, from, err := socket.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil && c.at.Port() == c.stack.cfg.ProbePort && (c.stack.answer(socket, buf[:n], from) || c.duplicate(buf[:n])) {
			continue
		}
		select {
		case c.in <- datagram{slices.Clone(buf[:n]), from, err}:
		case <-c.closed:
			return
		}
	}
}

// duplicate reports whether a datagram has just arrived by another path. Encryption makes all
// others differ.
func (c *packetConn) duplicate(data []byte) bool {
	sum := maphash.Bytes(c.seed, data)
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.recent[:], sum) {
		return true
	}
	c.recent[c.next], c.next = sum, (c.next+1)%len(c.recent)
	return false
}

func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case d := <-c.in:
		return copy(b, d.data), d.from, d.err
	case <-c.closed:
		return 0, nil, net.ErrClosed
	}
}

// WriteTo sends a datagram to every address of a host, and fails only if all sends fail. For a host with
// several addresses the source port is not this socket's, so the datagram must contain its reply address.
func (c *packetConn) WriteTo(b []byte, addr net.Addr) (int, error) {
	udp, ok := addr.(*net.UDPAddr)
	if !ok {
		return 0, net.InvalidAddrError(addr.String() + " is not a UDP address")
	}
	s, to := c.stack, udp.AddrPort()
	s.mu.Lock()
	addresses := s.host(to.Addr().Unmap()).Addresses
	socket, bound := c.sockets[s.primaryAddress()].(net.PacketConn)
	s.mu.Unlock()
	if len(addresses) == 1 && bound {
		return socket.WriteTo(b, addr)
	}
	var errs []error
	for i, a := range addresses {
		if err := s.send(i, b, netip.AddrPortFrom(a, to.Port())); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == len(addresses) {
		return 0, errs[0]
	}
	return len(b), nil
}

// send sends a datagram to a host's address of that index.
func (s *Stack) send(index int, data []byte, to netip.AddrPort) error {
	socket, err := s.sender(index)
	if err == nil {
		err = socket.SetWriteDeadline(time.Now().Add(sendTimeout))
	}
	if err == nil {
		_, err = socket.WriteTo(data, net.UDPAddrFromAddrPort(to))
	}
	return err
}

// sender returns a socket without an address, so that the kernel chooses the source as it does for TCP.
// There is one for each index, because datagrams that wait for ARP on a dead network fill its buffer.
func (s *Stack) sender(index int) (net.PacketConn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	if s.senders[index] == nil {
		socket, err := s.cfg.Net.ListenPacket("udp", "0.0.0.0:0") // Go opens it for IPv6 too.
		if err != nil {
			return nil, err
		}
		s.senders[index] = socket
		s.running.Go(func() { s.readAnswers(socket) })
	}
	return s.senders[index], nil
}

func (c *packetConn) LocalAddr() net.Addr              { return net.UDPAddrFromAddrPort(c.at) }
func (c *packetConn) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (c *packetConn) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (c *packetConn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
